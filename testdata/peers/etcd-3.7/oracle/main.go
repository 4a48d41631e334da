// Command oracle reads files with the code of bbolt and etcd, for the fuzz targets that compare the engine with them.
//
// It reads lines "QUESTION PATH", and answers each with "ok ANSWER" or "refused REASON". If that code crashes or does not
// end, the program exits without an answer.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	bolt "go.etcd.io/bbolt"
	"go.etcd.io/etcd/server/v3/lease"
	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/mvcc"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.uber.org/zap"
)

var questions = map[string]func(path string) (string, error){"bbolt": readBolt, "wal": readWAL, "store": readStore}

func main() {
	// bbolt follows a cycle of pages until the stack or the memory is full.
	debug.SetMaxStack(1 << 20)
	var deadline atomic.Int64
	go func() {
		for range time.Tick(50 * time.Millisecond) {
			if end := deadline.Load(); end != 0 && processorTime() > end {
				os.Exit(3)
			}
		}
	}()
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		question, path, _ := strings.Cut(lines.Text(), " ")
		deadline.Store(processorTime() + int64(time.Second))
		answer, err := questions[question](path)
		deadline.Store(0)
		if err != nil {
			fmt.Printf("refused %.300q\n", err.Error())
		} else {
			fmt.Println("ok", answer)
		}
	}
}

// processorTime is in nanoseconds. Unlike the clock, it does not depend on the load of the machine.
func processorTime() int64 {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage)
	return usage.Utime.Nano() + usage.Stime.Nano()
}

func sum(bytes []byte) string {
	return fmt.Sprintf("%d:%x", len(bytes), crc32.ChecksumIEEE(bytes))
}

func content(cursor *bolt.Cursor) string {
	text := "("
	for key, value := cursor.First(); key != nil; key, value = cursor.Next() {
		if value == nil {
			text += sum(key) + "=" + content(cursor.Bucket().Bucket(key).Cursor()) + ";"
		} else {
			text += sum(key) + "=" + sum(value) + ";"
		}
	}
	return text + ")"
}

// readBolt does what `bbolt check` does, and then reads every bucket.
func readBolt(path string) (answer string, err error) {
	db, err := bolt.Open(path, 0o600, &bolt.Options{ReadOnly: true, PreLoadFreelist: true})
	if err != nil {
		return "", err
	}
	defer db.Close()
	err = db.View(func(tx *bolt.Tx) (last error) {
		for last = range tx.Check() {
		}
		if last == nil {
			answer = content(tx.Cursor())
		}
		return last
	})
	return answer, err
}

func readWAL(dir string) (answer string, err error) {
	log, err := wal.OpenForRead(zap.NewNop(), dir, &walpb.Snapshot{})
	if err != nil {
		return "", err
	}
	defer log.Close()
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("panic: %v", reason)
		}
	}()
	_, state, entries, err := log.ReadAll()
	// A server opens its log for writing, and ReadAll then drops this error.
	if err != nil && !errors.Is(err, wal.ErrSnapshotNotFound) {
		return "", err
	}
	answer = fmt.Sprintf("%d,%d,%d", state.GetTerm(), state.GetVote(), state.GetCommit())
	for _, entry := range entries {
		answer += fmt.Sprintf(";%d,%d,%s", entry.GetTerm(), entry.GetIndex(), sum(entry.Data))
	}
	return answer, nil
}

// readStore loads the keys as a server does when it starts. It changes the file.
func readStore(path string) (string, error) {
	config := backend.DefaultBackendConfig(zap.NewNop())
	config.Path, config.MmapSize, config.UnsafeNoFsync = path, 1<<20, true
	file := backend.New(config)
	defer file.Close()
	store := mvcc.NewStore(zap.NewNop(), file, &lease.FakeLessor{}, mvcc.StoreConfig{})
	defer store.Close()
	hash, revision, err := store.HashStorage().HashByRev(0)
	if err != nil {
		return "", err
	}
	// A server refuses a request for the empty key, so the lowest key that a client can read is a zero byte.
	all, err := store.Range(context.Background(), []byte{0}, []byte{}, mvcc.RangeOptions{})
	if err != nil {
		return "", err
	}
	answer := fmt.Sprintf("%d,%d", revision, hash.Hash)
	for _, kv := range all.KVs {
		answer += fmt.Sprintf(";%s=%s,%d,%d,%d,%d", sum(kv.Key), sum(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease)
	}
	return answer, nil
}
