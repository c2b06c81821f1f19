package coord

// A worker of a group. One goroutine follows its assignment, one sends its releases, one its marks,
// and each shard has one for its work.

import (
	"context"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const releasesMax = 4096 // in one request: a member's limit

// Join is a worker of a group until ctx ends, and publishes the value, such as its address. All
// workers must name the same number of shards. With 0 the group is a registry, and work must be nil.
// The options are TTL, Delay, Unguarded, OnError, WorkerID and ReturnWithin.
//
// It runs work in a goroutine for each shard that it gets. The work's context ends when the shard is
// wanted back or lost, and with ctx. The shard is released when that context has ended and the work
// has returned. Outages, losses and errors are treated as by Lead.
//
// Join returns after all work has ended and the worker has left, always with an error: the
// cluster's, or one that matches ctx.Err(). Without OnError, a work's failure also ends it, with a
// *ShardError, and if a work panics, Join panics at that point.
func (c *Client) Join(ctx context.Context, name, value string, shards int, work func(context.Context, *Shard) error, options ...LockOption) error {
	wanted := claim{kind: "group", names: []string{name}, more: arguments{"value": blob(value), "shards": shards}}
	if err := wanted.applyForLoop(c, options); err != nil {
		return err
	}
	if work == nil && shards != 0 {
		return newError(ErrInvalidArgument, "a group with shards needs a work")
	}
	if work != nil && shards == 0 {
		return newError(ErrInvalidArgument, "with 0 shards the work would never run: pass their number, or nil as the work")
	}
	l := c.newLoop(ctx, wanted.String())
	defer l.close()
	l.onError = wanted.onError
	for {
		w := &worker{loop: l, work: work, shards: map[int]*Shard{}, stopped: make(chan *Shard), troubled: make(chan struct{}, 1)}
		if !l.repeat(l.ctx, func() error { return asError(w.join(wanted)) }) {
			return l.err(l.ctx)
		}
		l.accepted.Store(true)
		w.serve()
	}
}

// A worker lasts for one session.
type worker struct {
	loop     *loop
	work     func(context.Context, *Shard) error
	hold     *hold         // its context ends when the worker is lost or must leave
	stopped  chan *Shard   // to be released
	troubled chan struct{} // has an element if a shard has a new mark
	panicked atomic.Pointer[string]

	mu sync.Mutex
	// The latest grant of each number, also after its release: a response may still list it.
	shards map[int]*Shard
}

type assignment struct {
	Joined   bool
	Version  string
	Revision uint64
	Shards   []struct {
		Number int
		Token  uint64
		Wanted bool
	}
}

func (w *worker) join(wanted claim) *Error {
	c := w.loop.client
	wanted.worker = w
	// Otherwise the worker of a lost session would keep a share, and shards would move twice.
	c.pool.awaitWithdrawals(w.loop.ctx, wanted)
	s, err := c.pool.borrow(w.loop.ctx, wanted.ttl)
	if err != nil {
		return err
	}
	if err = writeClaim(w.loop.ctx, s, wanted.request(http.MethodPost, arguments{}), wanted.terms(s)); err == nil {
		w.hold, err = newHold(w.loop.ctx, s, wanted, 0)
	}
	if err != nil {
		c.pool.withdraw(s, wanted)
		return err
	}
	return nil
}

func (w *worker) serve() {
	// The requests go on while the worker leaves, so that each shard moves when its own work ends.
	requests, cancel := context.WithCancel(w.hold.session.renewing)
	go w.follow(requests)
	go w.handOver(requests)
	go w.sendMarks(requests)
	<-w.hold.ctx.Done()

	for _, shard := range w.grants() { // a later grant starts no work, because its context has ended
		<-shard.done
	}
	cancel()
	(&Lease{w.hold}).Revoke() // releases the rest, and after a failure keeps trying
	if report := w.panicked.Load(); report != nil {
		panic(*report)
	}
}

func (w *worker) grants() (all []*Shard) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, shard := range w.shards {
		all = append(all, shard)
	}
	return all
}

func (w *worker) follow(ctx context.Context) {
	c, s := w.loop.client, w.hold.session
	r := w.hold.claim.request(http.MethodGet, arguments{"session": s.id})
	for {
		var now assignment
		if !w.loop.repeat(ctx, func() error {
			ctx, cancel := context.WithTimeout(ctx, r.wait+c.config.Timeout)
			defer cancel()
			return asError(c.send(ctx, r, &now))
		}) {
			return
		}
		if w.assign(ctx, now); !now.Joined {
			w.hold.cancel()
			return
		}
		// A member that is cut off fails only the next poll. The wait must also cover its read barrier.
		r.wait = clamp(s.ttl/4, attemptTimeout, lockPoll)
		r.query["version"], r.query["wait"] = now.Version, formatDuration(r.wait)
	}
}

// verify finds a break while the polls hang or fail.
func (w *worker) verify(ctx context.Context, h *hold, r *request) *Error {
	r.query["session"] = h.session.id
	var now assignment
	err := w.loop.client.send(ctx, r, &now)
	if err == nil {
		w.loseUnlisted(now)
		h.confirmed.Store(now.Revision)
	}
	return err
}

func (w *worker) loseUnlisted(now assignment) {
	w.mu.Lock()
	defer w.mu.Unlock()
	tokens := make(map[int]uint64, len(now.Shards))
	for _, grant := range now.Shards {
		tokens[grant.Number] = grant.Token
	}
	for number, shard := range w.shards {
		if tokens[number] != shard.token && shard.token <= now.Revision { // a poll can overtake verify
			shard.broken()
		}
	}
}

func (w *worker) assign(ctx context.Context, now assignment) {
	w.loseUnlisted(now)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, grant := range now.Shards {
		previous := w.shards[grant.Number]
		shard := previous
		if previous == nil || previous.token < grant.Token {
			shard = &Shard{number: grant.Number, token: grant.Token, worker: w.hold, done: make(chan struct{})}
			shard.ctx, shard.stop = context.WithCancel(w.hold.ctx)
			w.shards[grant.Number] = shard
		}
		if grant.Wanted {
			shard.stop()
		}
		if shard != previous {
			go w.own(ctx, shard, previous)
		}
	}
}

// own runs the work of one grant, and passes the shard to handOver however that ends.
func (w *worker) own(ctx context.Context, shard, previous *Shard) {
	returned := false
	defer func() {
		if cause := recover(); cause != nil {
			report := fmt.Sprintf("%v\n\nin the work for %s, %s", cause, shard, debug.Stack())
			w.panicked.CompareAndSwap(nil, &report)
		}
		if !returned {
			w.loop.fail(fmt.Errorf("coord: the work for %s has ended its goroutine without returning", shard))
		}
		<-shard.ctx.Done()
		releases := shard.giveUp()
		go func() { // a grant that never started is released before that
			if previous != nil {
				<-previous.done
			}
			close(shard.done)
		}()
		if releases {
			select {
			case w.stopped <- shard:
			case <-ctx.Done():
			}
		}
	}()
	if previous != nil {
		w.awaitPrevious(shard, previous)
	}
	if w.hold.session.awaitRenewal(shard.ctx) == nil {
		w.run(shard)
	}
	returned = true
}

// awaitPrevious returns when the work of a broken grant has ended, or the next must not start.
func (w *worker) awaitPrevious(shard, previous *Shard) {
	timer := time.NewTimer(hungAfter)
	defer timer.Stop()
	defer shard.trouble.show(mark{})
	for {
		select {
		case <-previous.done:
			return
		case <-shard.ctx.Done():
			return
		case <-timer.C:
		}
		if w.loop.onError != nil {
			shard.trouble.show(mark{kind: "hung", reason: "the work of its last grant has not ended"})
			w.noteTrouble()
		} else {
			w.loop.logf("coord: the work for %s does not return; the worker leaves until all its work has", shard)
			w.hold.cancel()
		}
	}
}

// run calls the work, and with OnError again after each failure.
func (w *worker) run(shard *Shard) {
	l, working := w.loop, holdContext{shard.ctx, w.hold.session, shard}
	signalled := func() bool { return working.Err() != nil }
	repeated := &relapses{ttl: w.hold.session.ttl}
	for {
		_, err := l.retry(working, repeated, func() error {
			return l.runWork(working, shard, shard.String(), signalled, func() error { return w.work(working, shard) })
		})
		if err == nil {
			return
		} else if l.onError == nil {
			l.fail(&ShardError{shard, err})
			return
		}
		shard.trouble.addFailure(err)
		w.noteTrouble()
		l.onError(&ShardError{shard, err})
		sleep(working, shard.trouble.nextPause())
	}
}

// handOver releases the shards whose work has ended. A worker that leaves says so first, or they
// would come back to it.
func (w *worker) handOver(ctx context.Context) {
	s := w.hold.session
	write := func(method string, fields arguments) {
		r := w.hold.claim.request(method, arguments{"session": s.id})
		w.loop.repeat(ctx, func() error { return asError(writeClaim(ctx, s, r, fields)) })
	}
	for leaving := w.hold.ctx.Done(); ctx.Err() == nil; {
		var first *Shard
		select {
		case first = <-w.stopped:
		case <-leaving:
		case <-ctx.Done():
		}
		if leaving != nil && w.hold.ctx.Err() != nil {
			leaving = nil
			write(http.MethodDelete, nil)
		}
		if first != nil {
			write(http.MethodPut, arguments{"release": strings.Join(w.gather(first), ",")})
		}
	}
}

// gather returns "NUMBER:TOKEN" of the shard, and of others that have stopped by now.
func (w *worker) gather(shard *Shard) (grants []string) {
	for {
		if grants = append(grants, fmt.Sprintf("%d:%d", shard.number, shard.token)); len(grants) == releasesMax {
			return grants
		}
		select {
		case shard = <-w.stopped:
		default:
			return grants
		}
	}
}

func writeClaim(ctx context.Context, s *session, r *request, body arguments) *Error {
	ctx, cancel := context.WithTimeout(ctx, s.client.config.Timeout)
	defer cancel()
	if r.timers = claimTimers; body != nil {
		r.body = jsonBody(body)
	}
	return s.write(ctx, r, nil)
}
