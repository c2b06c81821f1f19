//go:build etcd

// The workloads on locks, elections and leases. Locks and elections are the library's recipes.

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
)

const ttlSeconds = 2

// The prefix of the keys of a lock's holder and waiters. The key `name` is what the lock guards.
func queueOf(name string) string {
	return "queue/" + name
}

// A lock or an election, in one session.
type recipe struct {
	acquire func(context.Context) error
	key     func() string
	release func(context.Context) error
}

type grant struct {
	key      string
	token    int64 // the key's create revision
	revision int64 // at which it was held
	until    int64 // the lease cannot expire before
}

func (w *worker) openSession() (*concurrency.Session, error) {
	ctx, cancel := w.within(timeout)
	defer cancel()
	granted, err := w.client.Grant(ctx, ttlSeconds)
	if err != nil {
		return nil, err
	}
	return concurrency.NewSession(w.client, concurrency.WithLease(granted.ID), concurrency.WithTTL(ttlSeconds))
}

// The recipes return when no older key is left, even if the session has expired meanwhile, and a
// session notices its expiry late. So this renews the lease and reads the key afterwards.
func (w *worker) acquire(call operation, session *concurrency.Session, used recipe) (grant, error) {
	ctx, cancel := w.within(lockWait)
	defer cancel()
	if err := used.acquire(ctx); err != nil {
		return grant{}, err
	}
	renewedAt := now()
	renewed, err := w.client.KeepAliveOnce(ctx, session.Lease())
	if err != nil {
		return grant{}, err
	}
	got, err := w.client.Get(ctx, used.key())
	if err != nil {
		return grant{}, err
	}
	// A member's clock may be faster than this one.
	until := renewedAt + renewed.TTL*int64(time.Second)*9/10
	if len(got.Kvs) == 0 {
		// Valid only if a fault delayed the read until the renewed lease could expire.
		call.observe("keyGone", object{"leased_until": until})
		return grant{}, errStaleToken
	}
	return grant{used.key(), got.Kvs[0].CreateRevision, got.Header.Revision, until}, nil
}

// Writes to the guarded key for a while. Returns the last time at which the lock counted as held.
func (w *worker) workWhileHeld(name string, held grant) (heldUntil int64) {
	for rounds := w.random.Intn(6) + 1; rounds > 0; rounds-- {
		at := now()
		if at >= held.until {
			break
		}
		heldUntil = at
		w.putGuarded(name, held.key, held.token)
		w.rest()
	}
	return heldUntil
}

// Acquires, works and releases. Each turn has its own session, and so its own key: a release with
// an unknown outcome must not delete the key of a later turn.
func (w *worker) holdOnce(name string, arguments object, recipeIn func(*concurrency.Session) recipe) {
	call := w.history.begin("lock", arguments)
	session, err := w.openSession()
	if err != nil {
		call.fail(err)
		return
	}
	defer session.Close()
	used := recipeIn(session)
	held, err := w.acquire(call, session, used)
	if err != nil {
		call.fail(err)
		return
	}
	call.succeed(object{"token": held.token, "revision": held.revision})
	heldUntil := w.workWhileHeld(name, held)
	if w.random.Intn(30) == 0 {
		// Stops renewing, and relies on the lock for as long as the TTL allows.
		session.Orphan()
		time.Sleep(time.Duration(held.until - now()))
		heldUntil = held.until
	}

	ctx, cancel := w.within(timeout)
	defer cancel()
	release := w.history.begin("release", object{"name": name, "token": held.token, "held_until": heldUntil})
	if err := used.release(ctx); err != nil {
		release.fail(err)
	} else {
		release.succeed(nil)
	}
	// Imitates a holder that does not know that it has lost the lock.
	if w.random.Intn(4) == 0 {
		w.putGuarded(name, held.key, held.token)
	}
}

func lock(w *worker) {
	for ; w.timeLeft(); w.rest() {
		name := fmt.Sprintf("l/%d", w.random.Intn(2))
		w.holdOnce(name, object{"name": name}, func(session *concurrency.Session) recipe {
			mutex := concurrency.NewMutex(session, queueOf(name))
			return recipe{mutex.Lock, mutex.Key, mutex.Unlock}
		})
	}
}

// The election for those that do not campaign. The library wants a session even then, but uses
// only its client.
func (w *worker) onlooker() *concurrency.Election {
	for ; w.timeLeft(); w.rest() {
		if session, err := w.openSession(); err == nil {
			session.Orphan()
			return concurrency.NewElection(session, queueOf(electionName))
		}
	}
	return nil
}

func leaderOf(got *clientv3.GetResponse) object {
	return object{"token": got.Kvs[0].CreateRevision, "value": string(got.Kvs[0].Value)}
}

func (w *worker) askForLeader(onlooker *concurrency.Election) {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("leader", object{"name": electionName})
	switch leader, err := onlooker.Leader(ctx); {
	case err == nil:
		call.succeed(leaderOf(leader))
	case errors.Is(err, concurrency.ErrElectionNoLeader):
		call.succeed(object{"token": nil})
	default:
		call.fail(err)
	}
}

func election(w *worker) {
	for onlooker := w.onlooker(); w.timeLeft(); w.rest() {
		if w.random.Intn(3) > 0 {
			w.askForLeader(onlooker)
			continue
		}
		value := w.unique()
		arguments := object{"name": electionName, "value": value}
		w.holdOnce(electionName, arguments, func(session *concurrency.Session) recipe {
			candidacy := concurrency.NewElection(session, queueOf(electionName))
			campaign := func(ctx context.Context) error { return candidacy.Campaign(ctx, value) }
			return recipe{campaign, candidacy.Key, candidacy.Resign}
		})
	}
}

// The leaders of that election.
func observe(w *worker) {
	call := w.history.begin("observe", object{"name": electionName})
	for onlooker := w.onlooker(); w.timeLeft(); w.rest() {
		ctx, cancel := w.within(5 * time.Second)
		for leader := range onlooker.Observe(ctx) {
			call.observe("leader", leaderOf(&leader))
		}
		cancel()
	}
	call.succeed(nil)
}

func (w *worker) grantLease() clientv3.LeaseID {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("grant", object{"ttl_ms": ttlSeconds * 1000})
	granted, err := w.client.Grant(ctx, ttlSeconds)
	if err != nil {
		call.fail(err)
		return clientv3.NoLease
	}
	call.succeed(object{"lease": granted.ID, "ttl_ms": granted.TTL * 1000})
	return granted.ID
}

// False if the lease has ended.
func (w *worker) renewLease(id clientv3.LeaseID) bool {
	ctx, cancel := w.within(timeout)
	defer cancel()
	call := w.history.begin("renew", object{"lease": id})
	renewed, err := w.client.KeepAliveOnce(ctx, id)
	if err != nil {
		call.fail(err)
		return !errors.Is(err, rpctypes.ErrLeaseNotFound)
	}
	call.succeed(object{"ttl_ms": renewed.TTL * 1000})
	return true
}

func lease(w *worker) {
	for ; w.timeLeft(); w.rest() {
		id := w.grantLease()
		if id == clientv3.NoLease {
			continue
		}
		key := "t/" + w.unique()
		attached := w.put(key, "alive", id)
		for renewals := w.random.Intn(4); renewals > 0 && w.timeLeft(); renewals-- {
			time.Sleep(ttlSeconds * time.Second / 3) // the interval at which sessions renew
			if !w.renewLease(id) {
				break
			}
		}
		// Renewals have stopped. Poll the key until the lease expires, even after the load has stopped.
		for look := 0; attached && look < 1200; look++ {
			if got := w.get(key); got != nil && len(got.Kvs) == 0 {
				break
			}
			time.Sleep(50 * time.Millisecond) // the polling interval
		}
	}
}
