package coord

// Sessions: their pool, renewal and loss.
//
// Over HTTP a session has one numbered write at a time. So a session serves one user at a time: a
// write, a lock from the request to the release, or a Lease. That also makes the cleanup simple:
// closing the session removes whatever a failed call may have left.

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"sync"
	"time"
)

type sessionPool struct {
	client *Client

	mu     sync.Mutex
	open   map[*session]struct{} // those whose goroutine runs
	idle   []*session            // the most recently used last
	closed bool
}

type session struct {
	client    *Client
	id        LeaseID
	requested time.Duration // the TTL, which the cluster may have raised
	ttl       time.Duration

	number    uint64        // of the last write; only for the current user
	idleSince time.Duration // under the pool's mutex

	renewing    context.Context // ends with the session
	stop        context.CancelFunc
	discarded   chan struct{} // closed when nothing relies on the session any more
	discardOnce sync.Once
	mustExpire  bool          // set before discarded is closed
	finished    chan struct{} // closed when its goroutine has ended
	revokeErr   *Error        // set before finished is closed

	mu         sync.Mutex
	validUntil time.Duration // by uptime
	err        *Error        // why it has ended; never reset
	hold       *hold         // what ends with it; cleared by a release in time
}

// borrow is take for a lock. A burst of locks must not open a connection each at once.
func (p *sessionPool) borrow(ctx context.Context, ttl time.Duration) (*session, *Error) {
	ctx, done, err := p.client.admit(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	return p.take(ctx, ttl)
}

// take returns an idle or a new session, which must be given to put or discarded.
func (p *sessionPool) take(ctx context.Context, ttl time.Duration) (*session, *Error) {
	p.mu.Lock()
	for i := len(p.idle) - 1; i >= 0; i-- {
		if s := p.idle[i]; s.requested == ttl && s.check() == nil {
			p.idle = append(p.idle[:i], p.idle[i+1:]...)
			p.mu.Unlock()
			return s, nil
		}
	}
	p.mu.Unlock()
	return p.create(ctx, ttl)
}

func (p *sessionPool) create(ctx context.Context, ttl time.Duration) (*session, *Error) {
	c := p.client
	query := arguments{"ttl": formatDuration(ttl), "name": c.config.Name, "pid": os.Getpid()}
	if host, err := os.Hostname(); err == nil {
		query["host"] = host
	}
	// If a response is lost, its session expires unused.
	r := &request{method: http.MethodPost, path: "sessions", query: query}
	var granted leaseResponse
	if err := c.send(ctx, r, &granted); err != nil {
		err.Outcome = NotApplied
		return nil, err
	}
	s := &session{client: c, id: granted.ID, requested: ttl, ttl: granted.ttl(),
		discarded: make(chan struct{}), finished: make(chan struct{})}
	s.validUntil = r.sent + s.validFor()
	s.renewing, s.stop = context.WithCancel(c.background)

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		s.stop()
		return nil, newError(ErrCancelled, "the client was closed")
	}
	p.open[s] = struct{}{}
	c.spawn(func() { s.run(r.sent) })
	return s, nil
}

// put takes back a session that holds nothing and waits for nothing.
func (p *sessionPool) put(s *session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.check() != nil {
		s.discard()
		return
	}
	s.idleSince = uptime()
	p.idle = append(p.idle, s)
}

// retire discards the session if it has been idle for that long.
func (p *sessionPool) retire(s *session, after time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, each := range p.idle {
		if each == s && uptime()-s.idleSince >= after {
			p.idle = append(p.idle[:i], p.idle[i+1:]...)
			s.discard()
			return
		}
	}
}

func (p *sessionPool) close(ctx context.Context) {
	p.mu.Lock()
	p.closed = true
	var all []*session
	for s := range p.open {
		all = append(all, s)
		s.discard()
	}
	p.mu.Unlock()
	for _, s := range all {
		select {
		case <-s.finished:
		case <-ctx.Done():
		}
	}
}

// write sends a numbered write. Its number cancels any earlier write that is still under way.
func (s *session) write(ctx context.Context, r *request, result any) *Error {
	s.number++
	r.number = fmt.Sprintf("%d/%d", s.id, s.number)
	err := s.client.send(ctx, r, result)
	if err != nil && err.Code == ErrSessionExpired {
		s.end(newError(ErrSessionExpired, "session %d has expired or was closed", s.id))
	}
	return err
}

// The session counts as valid for this long after its last acknowledged renewal was sent. The rest
// of the TTL allows for clocks that are being slewed: see client/lib/sessions.cc.
func (s *session) validFor() time.Duration { return s.ttl / 6 * 5 }

// check returns why the session has ended, or nil. It reads the clock itself, because no timer has
// fired yet when a stopped process continues.
func (s *session) check() *Error {
	_, err := s.remaining()
	return err
}

func (s *session) remaining() (time.Duration, *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.validUntil - uptime()
	if left <= 0 && s.err == nil {
		s.endLocked(newError(ErrSessionExpired, "session %d was not renewed in time", s.id))
	}
	return left, s.err
}

// end stops the renewals, and reports the loss to the session's user. The first cause stays.
func (s *session) end(cause *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(cause)
}

func (s *session) endLocked(cause *Error) {
	if s.err != nil {
		return
	}
	s.err = &Error{Code: cause.Code, Outcome: NotApplied, Message: cause.Message, cause: ErrLockLost}
	s.stop()
	if s.hold != nil {
		s.hold.cancel()
	}
}

// discard ends the session, and has its goroutine close it in the cluster.
func (s *session) discard() {
	s.discardOnce.Do(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		// Closing it would pass on a lock whose holder may be working, or skip a lost lock's delay.
		s.mustExpire = s.hold != nil && (!s.hold.released || s.hold.claim.delay > 0)
		s.endLocked(newError(ErrSessionExpired, "session %d was closed", s.id))
		close(s.discarded)
	})
}

func (s *session) run(opened time.Duration) {
	c := s.client
	defer func() {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		delete(c.pool.open, s)
		close(s.finished)
	}()
	// A member delays a renewal by up to a tenth of the TTL, and a broken lock must be reported
	// within a quarter.
	for sent := opened; sleep(s.renewing, sent+s.ttl/8-uptime()); {
		c.pool.retire(s, s.ttl)
		sent = s.renew()
	}
	c.pool.retire(s, 0)

	// Closing the session passes its lock on, so that waits until the holder has stopped.
	expiry := time.NewTimer(s.ttl)
	defer expiry.Stop()
	select {
	case <-s.discarded:
	case <-expiry.C:
		return
	case <-c.background.Done():
		return
	}
	if s.mustExpire {
		return
	}
	ctx, cancel := context.WithTimeout(c.background, c.config.Timeout)
	defer cancel()
	err := c.send(ctx, &request{method: http.MethodDelete, path: fmt.Sprintf("sessions/%d", s.id)}, nil)
	if err != nil && err.Code != ErrLeaseNotFound {
		s.revokeErr = err
	}
}

// renew returns when its last attempt was sent.
func (s *session) renew() time.Duration {
	left, _ := s.remaining()
	ctx, cancel := context.WithTimeout(s.renewing, left)
	defer cancel()
	s.mu.Lock()
	held := s.hold
	s.mu.Unlock()
	r := &request{method: http.MethodPost, path: fmt.Sprintf("sessions/%d/renew", s.id), sent: uptime(),
		limit: clamp(s.ttl/6, 250*time.Millisecond, 5*time.Second)}
	isLock := held != nil && held.token != 0
	if isLock {
		r.query = arguments{"since": held.confirmed}
	}
	var renewed struct{ Lost bool }
	err := s.client.send(ctx, r, &renewed)
	if isLock && err != nil && err.Code == ErrInvalidArgument { // a member of version 0.2
		r.query, renewed.Lost = nil, true
		err = s.client.send(ctx, r, nil)
	}
	if isLock && err == nil && renewed.Lost {
		err = held.verify(ctx, r.limit)
	}
	switch {
	case s.check() != nil: // a late response must not revive the session
	case err == nil:
		s.mu.Lock()
		s.validUntil = r.sent + s.validFor()
		s.mu.Unlock()
	case err.Code == ErrLeaseNotFound || err.Code == ErrSessionExpired:
		s.end(newError(ErrSessionExpired, "session %d has expired or was closed", s.id))
	case err.Code == ErrPermissionDenied || err.Code == ErrUnauthenticated:
		s.end(newError(err.Code, "session %d could not be renewed: %s", s.id, err.Message))
	default:
		return uptime()
	}
	return r.sent
}
