//go:build !etcd

// The client in client/go: its workloads, its settings, and the operations on keys.

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"sync/atomic"
	"time"

	"coord.example/coord.git/client/go"
)

type client = coord.Client

const noLease = coord.LeaseID(0)

var (
	ttlMs = flag.Int("ttl-ms", 3000, "TTL of every session and lock")

	background = context.Background()
)

var workloads = map[string]workload{
	"exactly-once": {regular: exactlyOnce, last: readAll("n/")},
	"watch":        {regular: watchedWrites, last: readAll("w/"), first: watch},
	"lock":         {regular: lock, last: readAll("l/")},
	"election":     {regular: election, last: readAll("e/"), first: observe},
	"group":        {regular: inGroup(5), last: readAll("g/"), first: inGroup(0)},
}

func connect(endpoints, name string) *client {
	connected, err := coord.New(coord.Config{Endpoints: endpoints, Name: name, Timeout: timeout,
		TTL: time.Duration(*ttlMs) * time.Millisecond})
	if err != nil {
		fatal(err)
	}
	return connected
}

func classify(err error) (outcome, name string) {
	var failure *coord.Error
	if !errors.As(err, &failure) {
		return "unknown", "other"
	}
	return string(failure.Outcome), string(failure.Code)
}

// Null if the key does not exist.
func record(kv *coord.KeyValue) any {
	if kv == nil {
		return nil
	}
	return object{"value": string(kv.Value), "revision": kv.ModRevision,
		"created": kv.CreateRevision, "version": kv.Version}
}

// Records the outcome, and returns whether it is a success.
func (o operation) end(err error, answer object) bool {
	if err != nil {
		o.fail(err)
	} else {
		o.succeed(answer)
	}
	return err == nil
}

func (w *worker) get(key string) (revision uint64, ok bool) {
	call := w.history.begin("read", object{"key": key})
	got, err := w.client.Get(background, key)
	found := &got.KeyValue
	var missing *coord.Error
	if errors.As(err, &missing) && missing.Code == coord.ErrNotFound {
		got.Revision, found, err = missing.Revision, nil, nil
	}
	return got.Revision, call.end(err, object{"revision": got.Revision, "records": object{key: record(found)}})
}

// Nil on failure.
func (w *worker) list(prefix string) object {
	call := w.history.begin("read", object{"prefix": prefix})
	records := object{}
	answer := object{"records": records}
	err := w.client.Pages(background, coord.Prefix(prefix), func(page coord.ListResult) error {
		answer["revision"] = page.Revision
		for i := range page.Items {
			records[page.Items[i].Key] = record(&page.Items[i])
		}
		return nil
	}, coord.Limit(pageKeys))
	if !call.end(err, answer) {
		return nil
	}
	return records
}

func written(revision uint64, key string, before *coord.KeyValue) object {
	return object{"revision": revision, "succeeded": true, "before": object{key: record(before)}}
}

func (w *worker) put(key, value string, attachTo coord.LeaseID) {
	call := w.history.begin("write", object{"put": object{key: value}})
	done, err := w.client.Put(background, key, []byte(value), coord.WithPrevious(), coord.WithLease(attachTo))
	call.end(err, written(done.Revision, key, done.Previous))
}

func (w *worker) del(key string) {
	call := w.history.begin("write", object{"put": object{key: nil}})
	done, err := w.client.Delete(background, key, coord.WithPrevious())
	var before *coord.KeyValue
	if len(done.Previous) > 0 {
		before = &done.Previous[0]
	}
	call.end(err, written(done.Revision, key, before))
}

func exactlyOnce(w *worker) {
	for ; w.timeLeft(); w.rest() {
		key := fmt.Sprintf("n/%d", w.random.Intn(3))
		if w.random.Intn(10) == 0 {
			w.get(key)
			continue
		}
		call := w.history.begin("increment", object{"key": key})
		if done, err := w.client.Txn(background, coord.Txn{Then: []coord.Op{coord.OpIncrement(key, 1)}}); err != nil {
			call.fail(err)
		} else {
			call.succeed(object{"revision": done.Revision, "number": done.Results[0].Number})
		}
	}
}

func (w *worker) awaitTheEnd() {
	for w.timeLeft() {
		time.Sleep(10 * time.Millisecond) // the polling interval
	}
}

// Repeats the start of a watch, which a fault may prevent.
func (w *worker) start(open func() error) error {
	err := open()
	for ; err != nil && w.timeLeft(); err = open() {
		w.rest()
	}
	return err
}

// Watches what watchedWrites changes, from the first revision on, until it has caught up.
func watch(w *worker) {
	call := w.history.begin("watch", object{"prefix": "w/", "from": 1})
	var watcher *coord.Watcher
	if err := w.start(func() (err error) {
		watcher, err = w.client.Watch(background, coord.Prefix("w/"), coord.After(0), coord.WithProgress())
		return err
	}); err != nil {
		call.fail(err)
		return
	}
	defer watcher.Close()
	// After the load has stopped, the watch must reach the revision of a linearizable read.
	var wanted atomic.Pointer[uint64]
	go func() {
		for w.awaitTheEnd(); wanted.Load() == nil; {
			if revision, ok := w.get("w/0"); ok {
				wanted.Store(&revision)
			}
		}
		time.AfterFunc(30*time.Second, watcher.Close)
	}()
	var reached uint64
	for wanted.Load() == nil || reached < *wanted.Load() {
		update, err := watcher.Next()
		if errors.Is(err, coord.ErrCancelled) && wanted.Load() != nil {
			break
		} else if err != nil {
			call.fail(err)
			return
		}
		what, events := "progress", []object{}
		for _, event := range update.Events {
			seen := object{"key": event.Key, "revision": event.ModRevision, "value": string(event.Value)}
			if event.Deleted {
				seen["value"] = nil
			}
			what, events = "events", append(events, seen)
		}
		reached = update.Revision
		call.observe(what, object{"revision": reached, "partial": false, "events": events})
	}
	call.succeed(object{"revision": reached, "wanted": *wanted.Load()})
}
