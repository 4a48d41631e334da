// Fills a server with many small records.
//
//	segments -endpoint URL -segments N [-every N]
//
// Each segment is one transaction that puts a value of one byte at the keys /k/segment/N/0 to
// /k/segment/N/9. The segments are written in scattered order.
package main

import (
	"context"
	"flag"
	"fmt"
	"log"
	"math/rand/v2"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const keysPerSegment = 10

func main() {
	endpoint := flag.String("endpoint", "", "the server's client URL")
	segments := flag.Int("segments", 400_000, "the number of segments")
	every := flag.Int("every", 1, "write only one key in this many, chosen at random")
	flag.Parse()
	if *endpoint == "" || *every < 1 {
		log.Fatal("usage: segments -endpoint URL -segments N [-every N]")
	}

	client, err := clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}, DialTimeout: 30 * time.Second})
	if err != nil {
		log.Fatal(err)
	}

	transactions := make(chan []clientv3.Op, 1024)
	var workers sync.WaitGroup
	for range 64 {
		workers.Go(func() {
			for puts := range transactions {
				if _, err := client.Txn(context.Background()).Then(puts...).Commit(); err != nil {
					log.Fatal(err)
				}
			}
		})
	}

	random := rand.New(rand.NewPCG(1, 0))
	for _, segment := range random.Perm(*segments) {
		var puts []clientv3.Op
		for key := range keysPerSegment {
			if random.IntN(*every) == 0 {
				puts = append(puts, clientv3.OpPut(fmt.Sprintf("/k/segment/%d/%d", segment, key), "v"))
			}
		}
		if len(puts) > 0 {
			transactions <- puts
		}
	}
	close(transactions)
	workers.Wait()
}
