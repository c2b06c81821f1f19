package coord

// The wait for a lock or a leadership, through outages and the loss of sessions.

import (
	"context"
	"math"
	"net/http"
	"time"
)

const (
	// The length of a long poll: short enough to notice a hung member.
	lockPoll = 2 * time.Second
	// Up to that TTL, renewals show soon enough that a grant was missed, and a poll can be longer.
	confirmedPoll    = 50 * time.Second
	confirmingTTLMax = 30 * time.Second
	// How long after the limit of a wait its last response may arrive.
	waitGrace = 500 * time.Millisecond
)

type waiter struct {
	claim
	client   *Client
	began    time.Time
	reached  bool // a request may have reached the cluster
	queued   bool // at some time
	replaced bool // a session has ended under it
}

func (c *Client) acquire(parent context.Context, wanted claim, options []LockOption) (*Lock, error) {
	if err := wanted.apply(c, options); err != nil {
		return nil, err
	} else if wanted.onError != nil {
		return nil, newError(ErrInvalidArgument, "only Lead and Join take OnError")
	}
	ctx, unbind := c.bind(parent)
	defer unbind()
	w := waiter{claim: wanted, client: c, began: time.Now()}
	if w.wait != nil && *w.wait > 0 {
		// Even the shortest wait leaves time to connect and to take a free lock.
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, clamp(*w.wait, attemptTimeout, math.MaxInt64/2)+waitGrace)
		defer cancel()
	}
	for {
		held, err := w.try(ctx, parent)
		switch {
		case err == nil:
			return &Lock{held}, nil
		case hasEnded(err) && !w.replaced: // an idle session may have ended unnoticed
			w.replaced = true
		case !w.outlasts(ctx, err):
			return nil, w.failure(parent, err)
		}
	}
}

// try waits with one session.
func (w *waiter) try(ctx, parent context.Context) (held *hold, err *Error) {
	pool := &w.client.pool
	pool.awaitWithdrawals(ctx, w.claim)
	s, err := pool.borrow(ctx, w.ttl)
	if err != nil {
		w.reached = w.reached || (err.Code == ErrDeadlineExceeded && w.client.directory.known() != nil)
		return nil, err
	}
	token, err := w.await(ctx, s)
	if err == nil {
		err = s.awaitRenewal(ctx)
	}
	if err == nil {
		held, err = newHold(parent, s, w.claim, token)
	}
	if err != nil && (err.Code == ErrLockBusy || err.Code == ErrRunFailed) {
		pool.put(s)
	} else if err != nil {
		pool.withdraw(s, w.claim)
	}
	return held, err
}

// await returns the token. After ErrLockBusy or ErrRunFailed, the session is not queued. A job's
// caller that has read its grant asks again, for the number of its attempt.
func (w *waiter) await(ctx context.Context, s *session) (uint64, *Error) {
	polling, cancel := context.WithCancel(ctx)
	defer cancel()
	defer onDone(s.renewing, cancel)()
	for hasPlace := false; ; {
		reads := hasPlace && w.left() > lockPoll // which costs the cluster no log entry
		if reads {
			if token := w.pollLong(polling, s); token != 0 && w.job == nil {
				return token, nil
			}
			reads = w.left() > lockPoll
		}
		r := w.readRequest(s, lockPoll)
		if !reads {
			r = w.acquireRequest(s, hasPlace)
		}
		token, err := w.poll(polling, s, r)
		hasPlace = err == nil
		w.reached = w.reached || err == nil || err.Outcome != NotApplied
		switch {
		case token != 0 && reads && w.job != nil:
			hasPlace = false
		case token != 0:
			return token, nil
		case s.check() != nil && ctx.Err() == nil:
			return 0, s.check()
		case err == nil:
			w.queued = true
		case err.Code == ErrUnauthenticated && w.reached && w.left() > 0 && sleep(ctx, repeatPause+clamp(err.retryAfter, 0, w.left())):
			// Like a holder, it keeps trying while its session lasts.
		case err.Code == errLockCancelled:
		case reads && ctx.Err() == nil && !w.client.mayPass(err):
			// The next request is a write, which gets the cluster's verdict.
		case hasEnded(err) || !w.outlasts(ctx, err):
			return 0, err
		}
	}
}

// A long poll that times out is not repeated: the next request returns at once, with any grant that
// a hung member has kept back.
func (w *waiter) poll(ctx context.Context, s *session, r *request) (uint64, *Error) {
	send, limit := s.write, r.wait+attemptTimeout
	if r.method == http.MethodGet {
		send = w.client.send
	}
	if r.wait == 0 {
		r.timers, limit = claimTimers, w.client.config.Timeout
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var state struct {
		Token uint64
		Run   *runResponse
	}
	if err := send(ctx, r, &state); err != nil {
		return 0, err
	}
	if state.Run != nil && w.job != nil {
		return state.Token, w.job.update(state.Run.info())
	}
	return state.Token, nil
}

// pollLong polls while the wait has time left. If it returns no token, a short poll follows, which
// also reports any error. A balancer may limit the length of a request, so there all polls are short.
func (w *waiter) pollLong(ctx context.Context, s *session) uint64 {
	for s.ttl <= confirmingTTLMax && w.left() > 2*lockPoll && !w.client.directory.mayBeBalanced() {
		polling, cancel := context.WithCancel(ctx)
		missed := make(chan uint64, 1)
		go func() {
			missed <- w.awaitMiss(polling, s)
			cancel()
		}()
		token, err := w.poll(polling, s, w.readRequest(s, clamp(w.left()-lockPoll, lockPoll, confirmedPoll)))
		cancel()
		if found := <-missed; found != 0 {
			return found
		} else if token != 0 || err != nil {
			return token
		}
	}
	return 0
}

// awaitMiss returns when the session is no longer queued, which a poll at a hung member misses.
// Ending a poll closes its connection, so a renewal that is late, or from a member that lags, must not.
func (w *waiter) awaitMiss(ctx context.Context, s *session) (token uint64) {
	for {
		select {
		case <-ctx.Done():
			return 0
		case <-s.unconfirmed:
		}
		r := w.readRequest(s, attemptTimeout)
		r.renews = true
		if token, err := w.poll(ctx, s, r); token != 0 || (err != nil && !w.client.mayPass(err)) {
			return token
		}
	}
}

// left returns how much of the wait remains, or more than a poll if it has no limit.
func (w *waiter) left() time.Duration {
	if w.wait == nil {
		return 2 * confirmedPoll
	}
	return *w.wait - time.Since(w.began)
}

// outlasts reports whether to go on after a failure, and pauses if so.
func (w *waiter) outlasts(ctx context.Context, err *Error) bool {
	if !(hasEnded(err) || w.client.mayPass(err)) || !w.reached || w.left() <= 0 || ctx.Err() != nil {
		return false
	}
	if w.loop != nil {
		w.loop.note(err)
	}
	sleep(ctx, repeatPause) // if the context ends, the next call reports that
	return true
}

// failure returns the error for the caller.
func (w *waiter) failure(parent context.Context, err *Error) *Error {
	if err.Code == ErrDeadlineExceeded && w.queued && parent.Err() == nil {
		return newError(ErrLockBusy, "%s was not granted within the wait: %s", w.claim, err.Message)
	}
	if err = err.clone(); err.cause == ErrLockLost { // the caller has held nothing
		err.cause = nil
	}
	return err
}

func hasEnded(err *Error) bool { return err.Code == ErrSessionExpired || err.Code == ErrLeaseNotFound }

func (w *waiter) readRequest(s *session, wait time.Duration) *request {
	r := w.request(http.MethodGet, arguments{"session": s.id, "wait": formatDuration(wait)})
	r.wait = wait
	return r
}

// Until the waiter knows that it has a place, the request returns at once. The last one leaves the
// queue when its wait ends.
func (w *waiter) acquireRequest(s *session, hasPlace bool) *request {
	fields := w.terms(s)
	r := &request{method: http.MethodPost, path: w.kind + "s/"}
	if left := w.left(); hasPlace {
		r.wait, fields["keep_place"] = clamp(left, time.Millisecond, lockPoll), left > lockPoll
	} else {
		fields["keep_place"] = w.wait == nil || *w.wait > 0
	}
	fields["wait"] = formatDuration(r.wait)
	if len(w.names) == 1 {
		fields["name"] = blob(w.names[0])
	} else {
		names := make([]blob, len(w.names))
		for i, name := range w.names {
			names[i] = blob(name)
		}
		fields["names"] = names
	}
	if w.job != nil {
		r.path, r.query = "jobs/", w.job.query(w.began)
	}
	r.body = jsonBody(fields)
	return r
}
