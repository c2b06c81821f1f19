//go:build !etcd

// The workload on a group, as in ../client/groups.cc.

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"coord.example/coord.git/client/go"
)

const (
	groupName    = "g"
	groupShards  = 40
	recentShards = 4
	returnWithin = time.Second
	turn         = 3 * time.Second
)

type groupWorker struct {
	*worker
	mutex  sync.Mutex
	recent []*coord.Shard // the newest grants, some of which have ended
}

// Empty: none.
func (w *groupWorker) id() string {
	if w.number == 0 {
		return ""
	} else if w.number > 1 {
		return "shared"
	}
	node, _, _ := strings.Cut(w.history.client, ".")
	return node
}

func shardKey(shard *coord.Shard) string {
	return fmt.Sprintf("g/%d", shard.Number())
}

func (w *groupWorker) work(ctx context.Context, shard *coord.Shard) error {
	call := w.history.begin("work", object{"name": shardKey(shard), "token": shard.Token(), "value": w.name, "worker_id": w.id()})
	w.mutex.Lock()
	if w.recent = append(w.recent, shard); len(w.recent) > recentShards {
		w.recent = w.recent[1:]
	}
	w.mutex.Unlock()
	<-ctx.Done()
	time.Sleep(time.Duration(shard.Token()%100) * time.Millisecond) // the next owner must wait for this
	call.succeed(nil)
	return nil
}

func (w *groupWorker) write() {
	w.mutex.Lock()
	recent := w.recent
	w.mutex.Unlock()
	if len(recent) == 0 {
		return
	}
	shard := recent[w.random.Intn(len(recent))]
	key, value := shardKey(shard), w.unique()
	call := w.history.begin("write", object{"put": object{key: value}, "guard": shard.Token()})
	done, err := w.client.Put(background, key, []byte(value), coord.WithPrevious(),
		coord.Guard(coord.ShardToken(groupName, shard.Number(), shard.Token())))
	call.end(err, written(done.Revision, key, done.Previous))
}

func (w *groupWorker) settle(group *coord.Group) {
	time.Sleep(3 * time.Second)
	routes := object{}
	for len(routes) < 10 {
		key := w.unique()
		owner, _ := group.OwnerOf(key)
		routes[key] = owner.Value
	}
	w.history.begin("settled", object{"value": w.name, "worker_id": w.id(), "shards": groupShards, "routes": routes}).succeed(nil)
	time.Sleep(2 * time.Second)
}

// Returns the function that leaves.
func (w *groupWorker) join() func() {
	ctx, cancel := context.WithCancel(background)
	left := make(chan struct{})
	go func() {
		defer close(left)
		call := w.history.begin("join", object{"value": w.name})
		var options []coord.LockOption
		if w.id() != "" {
			options = append(options, coord.WorkerID(w.id()), coord.ReturnWithin(returnWithin))
		}
		err := w.client.Join(ctx, groupName, w.name, groupShards, w.work, options...)
		if ctx.Err() != nil && errors.Is(err, context.Canceled) {
			err = nil
		}
		call.end(err, nil)
	}()
	return func() {
		cancel()
		<-left
	}
}

func inGroup(leavesPerMille int) task {
	return func(plain *worker) {
		w := groupWorker{worker: plain}
		group, err := w.client.Group(background, groupName)
		if err != nil {
			fatal(err)
		}
		defer group.Close()
		leave, joinedAt := w.join(), time.Now()
		for ; w.timeLeft(); w.rest() {
			w.write()
			if w.random.Intn(1000) < leavesPerMille || (w.id() == "shared" && time.Since(joinedAt) > turn) {
				leave()
				leave, joinedAt = w.join(), time.Now()
			}
		}
		w.settle(group)
		leave()
	}
}
