package coord

// The pool of sessions.
//
// Over HTTP a session has one numbered write at a time. So a session serves one user at a time: a
// write, a lock from the request to the release, or a Lease. That also makes the cleanup simple:
// closing the session removes whatever a failed call may have left.

import (
	"context"
	"net/http"
	"os"
	"sync"
	"time"
)

type sessionPool struct {
	client *Client

	mu        sync.Mutex
	open      map[*session]struct{} // those whose goroutine runs
	idle      []*session            // the most recently used last
	withdrawn map[*session]claim    // open sessions that are discarded, with the claim that each may have
	gathering map[batchKey]*renewalBatch
	closed    bool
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
	r := &request{method: http.MethodPost, path: "sessions", query: query, timers: claimTimers}
	var granted leaseResponse
	if err := c.send(ctx, r, &granted); err != nil {
		err.Outcome = NotApplied
		return nil, err
	}
	s := &session{client: c, id: granted.ID, requested: ttl, ttl: granted.ttl(), unconfirmed: make(chan struct{}, 1),
		discarded: make(chan struct{}), finished: make(chan struct{}), tried: make(chan struct{})}
	s.validUntil = r.sent + validFor(s.ttl)
	s.renewing, s.stop = context.WithCancel(c.background)

	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		s.stop()
		return nil, newError(ErrCancelled, "the client was closed")
	}
	p.open[s] = struct{}{}
	c.directory.noteSession(s.ttl)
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

// withdraw discards a session that may hold a lock or be queued for it.
func (p *sessionPool) withdraw(s *session, abandoned claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, open := p.open[s]; open {
		p.withdrawn[s] = abandoned
	}
	s.discard()
}

// awaitWithdrawals gives this client's abandoned claims a moment to get out of a new one's way.
func (p *sessionPool) awaitWithdrawals(ctx context.Context, wanted claim) {
	var inTheWay []*session
	p.mu.Lock()
	for s, abandoned := range p.withdrawn {
		if abandoned.overlaps(wanted) {
			inTheWay = append(inTheWay, s)
		}
	}
	p.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	awaitFinished(ctx, inTheWay)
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
	awaitFinished(ctx, all)
}

func awaitFinished(ctx context.Context, sessions []*session) {
	for _, s := range sessions {
		select {
		case <-s.finished:
		case <-ctx.Done():
		}
	}
}
