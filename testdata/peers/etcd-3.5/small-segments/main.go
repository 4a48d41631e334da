// Command small-segments is etcd with log segments of 128 KiB, so that a short recording cuts and purges many.
package main

import (
	"os"

	"go.etcd.io/etcd/server/v3/etcdmain"
	"go.etcd.io/etcd/server/v3/wal"
)

func main() {
	wal.SegmentSizeBytes = 128 << 10
	etcdmain.Main(os.Args)
}
