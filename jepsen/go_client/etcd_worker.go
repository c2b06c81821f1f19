//go:build etcd

// The operations on keys that a worker runs and records.

package main

import (
	"context"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/mvcc/mvccpb"
)

// The context of one call. Half of the calls ask to be refused by a member without a leader.
func (w *worker) within(limit time.Duration) (context.Context, context.CancelFunc) {
	ctx := context.Background()
	if w.random.Intn(2) == 0 {
		ctx = clientv3.WithRequireLeader(ctx)
	}
	return context.WithTimeout(ctx, limit)
}

func first(kvs []*mvccpb.KeyValue) *mvccpb.KeyValue {
	if len(kvs) == 0 {
		return nil
	}
	return kvs[0]
}

// Each of the following records its call and its result. Those that return a pointer return nil
// on failure.

func (w *worker) get(key string) *clientv3.GetResponse {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("read", object{"key": key})
	got, err := w.client.Get(ctx, key)
	if err != nil {
		call.fail(err)
		return nil
	}
	call.succeed(object{"revision": got.Header.Revision,
		"records": object{key: record(first(got.Kvs))}})
	return got
}

// Reads page by page at the revision of the first one, as Kubernetes does.
func (w *worker) list(prefix string) *clientv3.GetResponse {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("read", object{"prefix": prefix})
	end, limit := clientv3.WithRange(clientv3.GetPrefixRangeEnd(prefix)), clientv3.WithLimit(pageKeys)
	all, err := w.client.Get(ctx, prefix, end, limit)
	for page := all; err == nil && page.More; {
		next := string(page.Kvs[len(page.Kvs)-1].Key) + "\x00"
		page, err = w.client.Get(ctx, next, end, limit, clientv3.WithRev(all.Header.Revision))
		if err == nil {
			all.Kvs = append(all.Kvs, page.Kvs...)
		}
	}
	if err != nil {
		call.fail(err)
		return nil
	}
	records := object{}
	for _, kv := range all.Kvs {
		records[string(kv.Key)] = record(kv)
	}
	call.succeed(object{"revision": all.Header.Revision, "count": all.Count, "records": records})
	return all
}

func written(revision int64, key string, before *mvccpb.KeyValue) object {
	return object{"revision": revision, "succeeded": true, "before": object{key: record(before)}}
}

func (w *worker) put(key, value string, attachTo clientv3.LeaseID) bool {
	ctx, cancel := w.within(timeout)
	defer cancel()
	arguments := object{"put": object{key: value}}
	if attachTo != clientv3.NoLease {
		arguments["lease"] = attachTo
	}
	call := w.history.begin("write", arguments)
	done, err := w.client.Put(ctx, key, value, clientv3.WithPrevKV(), clientv3.WithLease(attachTo))
	if err != nil {
		call.fail(err)
		return false
	}
	call.succeed(written(done.Header.Revision, key, done.PrevKv))
	return true
}

// Writes only while the key of a lock exists with the token as its create revision.
func (w *worker) putGuarded(key, lockKey string, token int64) {
	ctx, cancel := w.within(timeout)
	defer cancel()
	value := w.unique()
	call := w.history.begin("write", object{"put": object{key: value}, "guard": token})
	done, err := w.client.Txn(ctx).
		If(clientv3.Compare(clientv3.CreateRevision(lockKey), "=", token)).
		Then(clientv3.OpPut(key, value, clientv3.WithPrevKV())).Commit()
	switch {
	case err != nil:
		call.fail(err)
	case !done.Succeeded:
		call.fail(errStaleToken)
	default:
		call.succeed(written(done.Header.Revision, key, done.Responses[0].GetResponsePut().PrevKv))
	}
}

func (w *worker) del(key string) bool {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("write", object{"put": object{key: nil}})
	done, err := w.client.Delete(ctx, key, clientv3.WithPrevKV())
	if err != nil {
		call.fail(err)
		return false
	}
	call.succeed(written(done.Header.Revision, key, first(done.PrevKvs)))
	return true
}

type change struct {
	key      string
	expected string // empty: the key must not exist
	value    string
}

// Makes all changes in one transaction if each key is as expected. Otherwise it reads the keys.
func (w *worker) swap(changes ...change) *clientv3.TxnResponse {
	var compares []clientv3.Cmp
	var puts, gets []clientv3.Op
	expect, put := object{}, object{}
	for _, each := range changes {
		if each.expected == "" {
			expect[each.key] = nil
			compares = append(compares, clientv3.Compare(clientv3.Version(each.key), "=", 0))
		} else {
			expect[each.key] = each.expected
			compares = append(compares, clientv3.Compare(clientv3.Value(each.key), "=", each.expected))
		}
		put[each.key] = each.value
		puts = append(puts, clientv3.OpPut(each.key, each.value, clientv3.WithPrevKV()))
		gets = append(gets, clientv3.OpGet(each.key))
	}
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("write", object{"expect": expect, "put": put})
	done, err := w.client.Txn(ctx).If(compares...).Then(puts...).Else(gets...).Commit()
	if err != nil {
		call.fail(err)
		return nil
	}
	before := object{}
	for i, each := range changes {
		if done.Succeeded {
			before[each.key] = record(done.Responses[i].GetResponsePut().PrevKv)
		} else {
			before[each.key] = record(first(done.Responses[i].GetResponseRange().Kvs))
		}
	}
	call.succeed(object{"revision": done.Header.Revision, "succeeded": done.Succeeded, "before": before})
	return done
}
