// Command synced is a client that keeps its endpoints in step with the member list, as many controllers do.
//
//	synced ENDPOINT
//
// It syncs, writes 20 keys, and prints the endpoints that it has then.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

func main() {
	client, err := clientv3.New(clientv3.Config{Endpoints: os.Args[1:], AutoSyncInterval: 20 * time.Millisecond})
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := client.Sync(ctx); err != nil {
		log.Fatal(err)
	}
	for number := range 20 {
		if _, err := client.Put(ctx, fmt.Sprintf("synced/%d", number), "value"); err != nil {
			log.Fatal(err)
		}
		time.Sleep(10 * time.Millisecond)
	}
	fmt.Println(strings.Join(client.Endpoints(), ","))
}
