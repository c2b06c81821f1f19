//go:build !etcd

// The workloads on locks and elections.

package main

import (
	"errors"
	"fmt"

	"coord.example/coord.git/client/go"
)

// A lock or a leadership. The key of its name is what it guards.
type held struct {
	*coord.Lock
	name  string
	until int64 // the last time at which it counted as held
}

// Nil on failure, like campaign.
func (w *worker) lock(name string, options ...coord.LockOption) *held {
	call := w.history.begin("lock", object{"name": name})
	lock, err := w.client.Lock(background, name, options...)
	if err != nil {
		call.fail(err)
		return nil
	}
	call.succeed(object{"token": lock.Token()})
	return &held{Lock: lock, name: name}
}

func (w *worker) campaign(name, value string, options ...coord.LockOption) *held {
	call := w.history.begin("lock", object{"name": name, "value": value})
	leadership, err := w.client.Campaign(background, name, value, options...)
	if err != nil {
		call.fail(err)
		return nil
	}
	call.succeed(object{"token": leadership.Token()})
	return &held{Lock: leadership.Lock, name: name}
}

func (h *held) check() bool {
	asked := now()
	if !h.Held() {
		return false
	}
	h.until = asked
	return true
}

// Without the lock's context, so that it is the cluster that refuses a late write.
func (w *worker) putGuarded(h *held) {
	value := w.unique()
	call := w.history.begin("write", object{"put": object{h.name: value}, "guard": h.Token()})
	done, err := w.client.Put(background, h.name, []byte(value), coord.Guard(h.Lock), coord.WithPrevious())
	call.end(err, written(done.Revision, h.name, done.Previous))
}

func (w *worker) release(h *held) {
	call := w.history.begin("release", object{"name": h.name, "token": h.Token(), "held_until": h.until})
	call.end(h.Release(), nil)
}

func (w *worker) holdBriefly(h *held) {
	if h == nil {
		return
	}
	for rounds := w.random.Intn(6) + 1; rounds > 0 && h.check(); rounds-- {
		w.putGuarded(h)
		w.rest()
	}
	w.release(h)
	// Imitates a holder that does not know that it has lost the lock.
	if w.random.Intn(4) == 0 {
		w.putGuarded(h)
	}
}

func lock(w *worker) {
	for ; w.timeLeft(); w.rest() {
		w.holdBriefly(w.lock(fmt.Sprintf("l/%d", w.random.Intn(2)), coord.Wait(lockWait)))
	}
}

func election(w *worker) {
	for ; w.timeLeft(); w.rest() {
		if w.random.Intn(3) == 0 {
			w.holdBriefly(w.campaign(electionName, w.unique(), coord.Wait(lockWait)))
			continue
		}
		call := w.history.begin("leader", object{"name": electionName})
		if leader, err := w.client.Leader(background, electionName); errors.Is(err, coord.ErrNoLeaderElected) {
			call.succeed(object{"token": nil})
		} else {
			call.end(err, object{"token": leader.Token, "value": leader.Value})
		}
	}
}

// The leaders of that election.
func observe(w *worker) {
	call := w.history.begin("observe", object{"name": electionName})
	var observer *coord.Observer
	err := w.start(func() (err error) {
		observer, err = w.client.Observe(background, electionName)
		return err
	})
	if err != nil {
		call.fail(err)
		return
	}
	go func() {
		w.awaitTheEnd()
		observer.Close()
	}()
	for {
		switch leader, err := observer.Next(); {
		case errors.Is(err, coord.ErrCancelled) && !w.timeLeft():
			call.succeed(nil)
			return
		case err != nil:
			call.fail(err)
			return
		case leader == coord.Leader{}:
			call.observe("nobody", nil)
		default:
			call.observe("leader", object{"token": leader.Token, "value": leader.Value})
		}
	}
}
