package coord

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
)

// A hold is what a Lock, a Leadership, a Lease and a worker share: a session, and a context that
// ends with it.
type hold struct {
	session *session
	claim   claim  // empty for a Lease
	token   uint64 // 0 for a Lease or a worker
	// The revision at which the lock was last seen held.
	confirmed atomic.Uint64

	ctx    context.Context
	cancel context.CancelFunc
	gate   writeGate

	ending sync.Mutex // serializes the holder's numbered writes
	// Under the session's mutex. Once released is set, the session may serve somebody else.
	released   bool
	lost       *Error // what the release found
	releaseErr error  // under ending
}

// newHold fails if the session has ended.
func newHold(parent context.Context, s *session, wanted claim, token uint64) (*hold, *Error) {
	h := &hold{session: s, claim: wanted, token: token}
	h.confirmed.Store(token)
	// Leaving the parent calls its methods, which are the user's code. No deadline may wait for that.
	attached, detach := context.WithCancel(parent)
	ctx, cancel := context.WithCancel(attached)
	h.ctx, h.cancel = ctx, func() { cancel(); go detach() }
	s.check()
	s.mu.Lock()
	err := s.err
	if err == nil {
		s.hold = h
	}
	s.mu.Unlock()
	if err != nil {
		h.cancel()
		return nil, err
	}
	return h, nil
}

// Context returns the context for the work. It ends at a loss, at the release, and with the
// context that was used to acquire it. After a loss, Err has the cause, and a call that fails
// because this context has ended matches ErrLockLost. An exclusive lock or a leadership guards the
// writes that get this context: see Guard.
func (h *hold) Context() context.Context { return holdContext{h.ctx, h.session, h} }

// Held reports whether Err is nil.
func (h *hold) Held() bool { return h.Err() == nil }

// Err is nil until the loss or the release. After a loss, it matches ErrLockLost. It reads the clock,
// so it is right even in the first moment after the process or the machine was suspended.
// It also reports the loss of an outer hold that has ended the Context.
func (h *hold) Err() error { return orOuterLoss(h.ctx, h.ownErr()) }

func orOuterLoss(ctx context.Context, own error) error {
	if own != nil {
		return own
	} else if loss, _ := ctx.Value(lossKey{}).(*Error); loss != nil && ctx.Err() != nil {
		return loss
	}
	return nil
}

func (h *hold) ownErr() error {
	s := h.session
	s.check()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case !h.released:
		return asError(s.err)
	case h.lost != nil:
		return h.lost
	case h.token == 0:
		return newError(ErrLeaseNotFound, "lease %d was revoked", s.id)
	}
	return newError(ErrLockNotHeld, "%s was released", h.claim)
}

func (h *hold) implies() (guard Guardian, lasts bool) {
	h.session.mu.Lock()
	defer h.session.mu.Unlock()
	if h.claim.isExclusive() && !h.claim.unguarded {
		guard = &Lock{h}
	}
	return guard, !h.released
}

func (h *hold) writes() *writeGate { return &h.gate }

// stop ends the context, but first waits for the writes that it guards.
func (h *hold) stop() {
	h.session.check()
	h.gate.close(h.session, h.cancel)
}

// A holdContext checks the deadline whenever it is asked, and carries the hold to the work's writes.
type holdContext struct {
	context.Context
	session *session
	scope   scope
}

func (c holdContext) Done() <-chan struct{} {
	c.session.check()
	return c.Context.Done()
}

func (c holdContext) Err() error {
	c.session.check()
	return c.Context.Err()
}

// The key for the *Error of a lost hold that a context derives from.
type lossKey struct{}

func (c holdContext) Value(key any) any {
	if key == (scopeKey{c.session.client}) {
		return c
	}
	if key == (lossKey{}) {
		if err := c.scope.ownErr(); errors.Is(err, ErrLockLost) {
			return err
		}
	}
	return c.Context.Value(key)
}

// end ends the context, then calls giveUp unless it is too late. It does so once.
func (h *hold) end(giveUp func() *Error) error {
	s := h.session
	h.stop()
	s.check()
	h.ending.Lock()
	defer h.ending.Unlock()
	s.mu.Lock()
	first := !h.released
	if first {
		h.released, h.lost = true, s.err
		if s.err == nil {
			s.hold = nil
		}
	}
	s.mu.Unlock()
	if first && h.lost != nil {
		h.releaseErr = h.lost
		s.client.pool.withdraw(s, h.claim)
	} else if first {
		h.releaseErr = asError(giveUp())
	}
	return h.releaseErr
}

// broken reports that the cluster no longer lists this hold.
func (h *hold) broken() {
	s := h.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hold == h {
		s.dismissed = true
		s.endLocked(newError(ErrLockNotHeld, "%s was broken, or its session has ended", h.claim))
	}
}

// verify asks whether the lock or each shard is still held. Until that is known, a renewal must not count.
func (h *hold) verify(ctx context.Context) *Error {
	r := h.claim.request(http.MethodGet, arguments{})
	r.timers, r.renews = holdingTimers(h.session.ttl), true
	if h.claim.worker != nil {
		return h.claim.worker.verify(ctx, h, r)
	}
	var shown lockResponse
	err := h.session.client.send(ctx, r, &shown)
	if err != nil && err.Code != ErrLockNotFound && err.Code != ErrNoLeaderElected {
		return err
	}
	for _, holder := range shown.Holders {
		if holder.Token == h.token {
			h.confirmed.Store(r.revision)
			return nil
		}
	}
	h.broken()
	return nil
}
