// Command reads does with etcd's package mvcc what benches/examples/kv_reads.rs does with our library.
//
// Usage: reads COPY-OF-SNAPSHOT KEYS. It writes to the copy.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"

	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.uber.org/zap"
)

func main() {
	text, err := os.ReadFile(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	keys := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	endPhase(len(keys))

	config := backend.DefaultBackendConfig(zap.NewNop())
	config.Path = os.Args[1]
	config.UnsafeNoFsync = true
	store := mvcc.NewStore(zap.NewNop(), backend.New(config), &lease.FakeLessor{}, mvcc.StoreConfig{})
	endPhase(valueBytes(store, []byte(keys[0]), nil))

	bytes := 0
	for _, key := range keys {
		bytes += valueBytes(store, []byte(key), nil)
	}
	endPhase(bytes)

	endPhase(valueBytes(store, []byte{0}, []byte{}))
}

func valueBytes(store mvcc.KV, key, end []byte) int {
	found, err := store.Range(context.Background(), key, end, mvcc.RangeOptions{})
	if err != nil {
		log.Fatal(err)
	}

	bytes := 0
	for i := range found.KVs {
		bytes += len(found.KVs[i].Value)
	}
	return bytes
}

func endPhase(count int) {
	fmt.Println(count)
	if _, err := os.Stdin.Read(make([]byte, 1)); err != nil {
		log.Fatal(err)
	}
}
