package coord

// The retries of one request.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"
)

const (
	// How long an ordinary attempt may be silent before it gets a rival. It doubles with each one.
	attemptTimeout = time.Second
	// An attempt gets another second for each of these in its body.
	uploadBytesPerSecond = 256 << 10

	// Beyond backoffShort, the backoff is a quarter of the time for which the request has failed.
	backoffMin   = 5 * time.Millisecond
	backoffShort = 200 * time.Millisecond
	backoffMax   = time.Second
	// Before a waiter or a loop repeats a call that has failed after all its retries.
	repeatPause = 250 * time.Millisecond
)

type request struct {
	method string
	path   string // after /v1/
	query  arguments
	body   string
	number string        // "SESSION/NUMBER" of a numbered write
	stream bool          // a watch, whose result is an *io.ReadCloser
	bare   bool          // a get that asks for the value without JSON
	wait   time.Duration // how long the member may delay the response on purpose
	timers *timers       // if a claim depends on it, its rivals keep this pace
	renews bool          // a renewal or a check after it, which takes a connection to any member
	batch  *renewalBatch // of a shared renewal
	// A transaction that cannot write, and so has no implied guard.
	readOnly bool
	// If set, it gets each successful attempt, on that attempt's goroutine.
	onSuccess func(*attempt) *Error

	// Of the last attempt.
	target   *target
	sent     time.Duration // by uptime
	revision uint64        // the header Coord-Revision
	found    KeyValue      // instead of the result, if the request is still bare
	repeated bool          // another one may have been applied
}

// lasts reports whether the request occupies its connection for long.
func (r *request) lasts() bool { return r.stream || r.wait > 0 }

// lingering returns how long an overdue attempt goes on.
func (r *request) lingering(c *Client) time.Duration {
	if r.timers == nil {
		return c.lingering()
	}
	return clamp(r.timers.giveUpAfter, c.lingering(), forever)
}

// send repeats the request until it succeeds, fails for good, or the context ends. The request
// must be numbered or safe to repeat. The first answer to any attempt counts.
func (c *Client) send(ctx context.Context, r *request, result any) *Error {
	return c.sendUntil(ctx, c.background, r, result)
}

// sendUntil is send with the context that ends a stream.
func (c *Client) sendUntil(ctx, parent context.Context, r *request, result any) *Error {
	if r.method == http.MethodGet && r.query.hasGuard() {
		return newError(ErrInvalidArgument, "a read takes no Guard and no empty Option: read in a Txn to guard it")
	}
	v := c.newContest()
	defer v.abandonBefore(forever)
	var last *Error
	r.repeated = false
	began, backoff, isWrite := uptime(), backoffMin, r.method != http.MethodGet
	for due := began; ctx.Err() == nil || len(v.flights) > 0; {
		var a *attempt
		if v.newest != nil {
			a = v.await(ctx, due)
		}
		if a == nil && ctx.Err() != nil {
			break
		} else if a == nil {
			silent := v.awaitsNewest()
			if silent && v.newest.responds.Load() { // a long body is no silence
				due = forever
				continue
			} else if silent {
				last, r.repeated = timeoutError(v.newest.target.address), isWrite
			}
			if a = v.start(ctx, parent, r); a != nil {
				v.add(a)
				due = a.overdueAt
			}
			continue
		}
		if a.failure != nil && a != v.newest { // its rival goes on
			continue
		}
		err := c.accept(r, a, result)
		if err == nil {
			return nil
		}
		// Without the session, this attempt had no effect. The member reports an unknown outcome
		// because it cannot know of earlier ones.
		if err.Code == ErrSessionExpired || !isWrite {
			err.Outcome = NotApplied
		}
		if !err.transient && err.cause == nil {
			if r.repeated && err.Outcome == NotApplied && !err.Code.isVerdict() {
				err.Outcome = Unknown
			}
			return err
		}
		if err.stranger && err.Code == ErrConnectionLost { // unlike an outage, it may last until somebody reads this
			c.pages.note(err)
		}
		r.repeated = r.repeated || err.Outcome != NotApplied
		if last == nil || ctx.Err() == nil || (err.Code == ErrUnreachable && last.Code == ErrUnreachable) {
			last = err
		}
		due = uptime() + err.retryAfter + random(backoff)
		backoff = clamp(2*backoff, backoffMin, clamp((uptime()-began)/4, backoffShort, backoffMax))
	}
	if a := v.newest; v.awaitsNewest() {
		r.repeated = r.repeated || isWrite
		if keepSlot(ctx, a); last == nil {
			last = timeoutError(a.target.address)
		}
	}
	err := contextError(ctx, last)
	if r.repeated {
		err.Outcome = Unknown
	}
	return err
}

// mayPass reports whether waiting can mend the failure of a call.
func (c *Client) mayPass(err *Error) bool {
	return err.isLocal() || (err.Code == ErrUnauthenticated && c.login.mayRecover())
}

// accept stores the answer to an attempt in the request and in the result.
func (c *Client) accept(r *request, a *attempt, result any) *Error {
	if a.target != nil {
		r.target, r.sent = a.target, a.sent
	}
	if a.response != nil {
		r.revision, _ = strconv.ParseUint(a.response.Header.Get("Coord-Revision"), 10, 64)
	}
	if a.err != nil {
		return a.err
	} else if r.stream {
		*result.(*io.ReadCloser) = &stream{a.response.Body, a.cancel}
		return nil
	} else if a.request.bare {
		if r.bare = decodeBare(a.response, a.body, r.revision, &r.found); r.bare {
			return nil
		}
		c.needsJSON.Store(true)
		return networkError(ErrConnectionLost, a.target.address, errors.New("a proxy has changed the response"))
	}
	err := decode(a.target.address, a.response, a.body, result)
	if err != nil {
		c.directory.fail(a.target, a.sent, err)
	}
	return err
}

// A stream is the body of a watch.
type stream struct {
	io.Reader
	cancel context.CancelFunc
}

func (s *stream) Close() error {
	s.cancel()
	return nil
}
