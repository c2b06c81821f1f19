//go:build !etcd

package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"sync"

	"coord.example/coord.git/client/go"
)

var client = must(coord.New(coord.Config{}))
var runs = 0

func (b *batch) round(feature string) {
	switch feature {
	case "get":
		found := must(client.Get(ctx, b.keys[0]))
		b.check(0, found.Key, found.Value)
	case "put":
		b.count(must(client.Put(ctx, b.keys[0], b.value)).Revision > b.revision)
	case "txn":
		txn := coord.Txn{If: []coord.Condition{coord.Absent(b.prefix)}}
		for _, key := range b.keys {
			txn.Then = append(txn.Then, coord.OpPut(key, b.value))
		}
		b.right += len(must(client.Txn(ctx, txn)).Results)
	case "list":
		b.checkAll(must(client.List(ctx, coord.Prefix(b.prefix))))
	case "watch":
		watcher := must(client.Watch(ctx, coord.Prefix(b.prefix), coord.After(b.revision)))
		defer watcher.Close()
		for seen := 0; seen < len(b.keys); {
			for _, event := range must(watcher.Next()).Events {
				b.check(seen, event.Key, event.Value)
				seen++
			}
		}
	case "view":
		view := must(client.View(ctx, b.prefix))
		defer view.Close()
		b.checkAll(must(view.List()))
	case "lock":
		b.lock(ctx, b.keys, 0)
	case "job":
		b.job(ctx, b.keys)
	case "group":
		b.group()
	}
}

func (b *batch) checkAll(list coord.ListResult) {
	for position, item := range list.Items {
		b.check(position, item.Key, item.Value)
	}
}

func (b *batch) lock(ctx context.Context, names []string, before uint64) {
	if len(names) > 0 {
		lock := must(client.Lock(ctx, names[0]))
		b.lock(lock.Context(), names[1:], lock.Token())
		b.count(must(lock.Token() > before, lock.Release()))
	}
}

func (b *batch) job(ctx context.Context, names []string) {
	if runs++; len(names) > 0 {
		must(client.RunOnce(ctx, names[0], func(ctx context.Context, run *coord.Run) error {
			b.count(run.Attempt() == 1)
			b.job(ctx, names[1:])
			return nil
		}, coord.RunID(fmt.Sprint(b.revision, "-", runs))))
	}
}

func (b *batch) group() {
	var mutex sync.Mutex
	started := map[int]bool{}
	joined, leave := context.WithCancel(ctx)
	defer leave()
	err := client.Join(joined, b.keys[0], "", len(b.keys), func(_ context.Context, shard *coord.Shard) error {
		mutex.Lock()
		defer mutex.Unlock()
		if started[shard.Number()] = true; len(started) == len(b.keys) {
			leave()
		}
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
	b.right += len(started)
}
