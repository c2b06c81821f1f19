//go:build etcd

// The workloads on keys and watches. Each is one worker's main loop, and runs until the load stops.

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

// Empty if the key does not exist.
func valueOf(kvs []*mvccpb.KeyValue) string {
	if len(kvs) == 0 {
		return ""
	}
	return string(kvs[0].Value)
}

func registers(w *worker) {
	// The value that this worker saw last: compare-and-swap often succeeds then.
	seen := map[string]string{}
	for ; w.timeLeft(); w.rest() {
		key, value := fmt.Sprintf("r/%d", w.random.Intn(6)), w.unique()
		switch roll := w.random.Intn(100); {
		case roll < 35:
			if got := w.get(key); got != nil {
				seen[key] = valueOf(got.Kvs)
			}
		case roll < 60:
			if w.put(key, value, clientv3.NoLease) {
				seen[key] = value
			}
		case roll < 92:
			if done := w.swap(change{key, seen[key], value}); done != nil && done.Succeeded {
				seen[key] = value
			} else if done != nil {
				seen[key] = valueOf(done.Responses[0].GetResponseRange().Kvs)
			}
		default:
			if w.del(key) {
				seen[key] = ""
			}
		}
	}
}

const buckets = 100

func set(w *worker) {
	for round := 1; w.timeLeft(); round++ {
		bucket := fmt.Sprintf("s/%d/", w.random.Intn(buckets))
		if round%10 == 0 {
			w.list(bucket)
		} else {
			element := w.unique()
			w.put(bucket+element, element, clientv3.NoLease)
		}
		w.rest()
	}
}

func readSet(w *worker) {
	for bucket := 0; bucket < buckets; bucket++ {
		w.readAtTheEnd(fmt.Sprintf("s/%d/", bucket))
	}
}

// An account is "BALANCE TAG": the tag makes each value unique, which identifies its writer.
func balance(account *mvccpb.KeyValue) int {
	text, _, _ := strings.Cut(string(account.Value), " ")
	number, err := strconv.Atoi(text)
	if err != nil {
		fatal(err)
	}
	return number
}

func bank(w *worker) {
	const accounts = 8
	for account := 0; account < accounts; account++ {
		key := fmt.Sprintf("b/%d", account)
		for w.timeLeft() && w.swap(change{key: key, value: "100 " + w.unique()}) == nil {
			w.rest()
		}
	}
	add := func(account *mvccpb.KeyValue, amount int) change {
		return change{string(account.Key), string(account.Value),
			fmt.Sprintf("%d %s", balance(account)+amount, w.unique())}
	}
	for ; w.timeLeft(); w.rest() {
		all := w.list("b/")
		if all == nil || len(all.Kvs) < 2 {
			continue
		}
		order := w.random.Perm(len(all.Kvs))
		from, to := all.Kvs[order[0]], all.Kvs[order[1]]
		if amount := w.random.Intn(5) + 1; balance(from) >= amount {
			w.swap(add(from, -amount), add(to, amount))
		}
	}
}

// One watch in the history. The library resumes it when a connection breaks. Its user must do that
// when the member has no leader, or does not respond.
type follower struct {
	call    operation
	reached int64 // every event up to this revision has been delivered
}

func (f *follower) record(update clientv3.WatchResponse) {
	events := []object{}
	if update.IsProgressNotify() {
		f.call.observe("progress", object{"revision": update.Header.Revision, "partial": false, "events": events})
		if update.Header.Revision > f.reached {
			f.reached = update.Header.Revision
		}
		return
	}
	for _, event := range update.Events {
		seen := object{"key": string(event.Kv.Key), "revision": event.Kv.ModRevision, "value": nil}
		if event.Type == mvccpb.PUT {
			seen["value"] = string(event.Kv.Value)
		}
		events = append(events, seen)
		f.reached = event.Kv.ModRevision
	}
	if len(events) > 0 {
		f.call.observe("events", object{"revision": f.reached, "partial": false, "events": events})
	}
}

// Follows the watch on a new stream, until `done` or until another member should be tried.
func (f *follower) follow(client *clientv3.Client, done func() bool) error {
	const progressEvery, silenceMax = 300 * time.Millisecond, 1500 * time.Millisecond
	watcher := newWatcher(client)
	defer watcher.Close()
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	silence := time.AfterFunc(silenceMax, cancel)
	defer silence.Stop()
	updates := watcher.Watch(ctx, "w/", clientv3.WithPrefix(), clientv3.WithRev(f.reached+1))
	go func() {
		for ctx.Err() == nil && watcher.RequestProgress(ctx) == nil {
			time.Sleep(progressEvery) // each answer shows that the member is alive
		}
	}()
	for update := range updates {
		if err := update.Err(); errors.Is(err, rpctypes.ErrNoLeader) || ctx.Err() != nil {
			break
		} else if err != nil {
			return err
		}
		f.record(update)
		silence.Stop()
		if done() {
			break
		}
		silence.Reset(silenceMax)
	}
	return nil
}

// Watches what watchedWrites changes, from the first revision on, until it has caught up.
func watch(w *worker) {
	f := follower{call: w.history.begin("watch", object{"prefix": "w/", "from": 1})}
	// After the load has stopped, the watch must reach the revision of a linearizable read.
	var wanted int64
	var giveUp time.Time
	done := func() bool {
		if wanted == 0 && !w.timeLeft() {
			if got := w.get("w/0"); got != nil {
				wanted, giveUp = got.Header.Revision, time.Now().Add(30*time.Second)
			}
		}
		return wanted != 0 && (f.reached >= wanted || time.Now().After(giveUp))
	}
	for ; !done(); w.rest() {
		if err := f.follow(w.client, done); err != nil {
			f.call.fail(err)
			return
		}
	}
	f.call.succeed(object{"revision": f.reached, "wanted": wanted})
}
