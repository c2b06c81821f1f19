package coord

// Attempts and retries of one request.

import (
	"context"
	"io"
	"math/rand"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync/atomic"
	"time"
)

const (
	// How long a member may be silent in a first attempt. It doubles with each that times out.
	attemptTimeout = time.Second
	// A member that has not responded in this time when the caller's deadline passes counts as
	// failed. Otherwise callers with short deadlines would never fail over.
	suspectAfter = 100 * time.Millisecond
	// An attempt gets another second for each of these in its body.
	uploadBytesPerSecond = 256 << 10

	backoffMin = 5 * time.Millisecond
	backoffMax = 200 * time.Millisecond
)

type request struct {
	method string
	path   string // after /v1/
	query  arguments
	body   string
	number string        // "SESSION/NUMBER" of a numbered write
	stream bool          // a watch, whose result is an *io.ReadCloser
	wait   time.Duration // how long the member may delay the response on purpose
	limit  time.Duration // instead of attemptTimeout, and without doubling

	// Of the last attempt.
	address  string
	sent     time.Duration // by uptime
	revision uint64        // the header Coord-Revision
}

// send repeats the request until it succeeds, fails for good, or the context ends. The request
// must be numbered or safe to repeat.
func (c *Client) send(ctx context.Context, r *request, result any) *Error {
	return c.sendUntil(ctx, ctx, r, result)
}

// sendUntil is send with a longer context for the attempts, which a stream needs.
func (c *Client) sendUntil(ctx, attempts context.Context, r *request, result any) *Error {
	var last *Error
	inDoubt := false // an attempt may have been applied
	limit, backoff := attemptTimeout, backoffMin
	for ctx.Err() == nil {
		if r.limit != 0 {
			limit = r.limit
		}
		address, token, err := c.directory.pick(ctx)
		if deadline, ok := ctx.Deadline(); ok && r.stream {
			limit = clamp(time.Until(deadline), 0, limit)
		}
		if err == nil {
			err = c.attempt(attempts, address, token, r, limit, result)
		}
		if err == nil {
			return nil
		}
		// Without the session, this attempt had no effect. The member reports an unknown outcome
		// because it cannot know of earlier ones.
		if err.Code == ErrSessionExpired || r.method == http.MethodGet {
			err.Outcome = NotApplied
		}
		if !err.transient && err.cause == nil {
			if inDoubt && err.Outcome == NotApplied && !err.Code.isVerdict() {
				err.Outcome = Unknown
			}
			return err
		}
		inDoubt = inDoubt || err.Outcome != NotApplied
		if last == nil || ctx.Err() == nil {
			last = err
		}
		if err.Code == ErrDeadlineExceeded {
			limit = clamp(2*limit, 0, attemptTimeout+c.config.Timeout)
		}
		sleep(ctx, err.retryAfter+time.Duration(rand.Int63n(int64(backoff))))
		backoff = clamp(2*backoff, backoffMin, backoffMax)
	}
	err := contextError(ctx, last)
	if inDoubt {
		err.Outcome = Unknown
	}
	return err
}

// attempt sends the request once, and reports a failure of the member to the directory.
func (c *Client) attempt(ctx context.Context, address, token string, r *request, limit time.Duration, result any) *Error {
	r.address, r.sent = address, uptime()
	err := c.roundTrip(ctx, token, r, limit, result)
	switch {
	case err == nil || err.Code == ErrOverloaded:
	case ctx.Err() != nil:
		if ctx.Err() == context.DeadlineExceeded && uptime()-r.sent > r.wait+suspectAfter {
			c.directory.fail(address)
		}
	case err.Code == ErrUnauthenticated:
		err.transient = c.login.forget(token)
	case err.transient:
		c.directory.fail(address)
	}
	return err
}

func (c *Client) roundTrip(ctx context.Context, token string, r *request, limit time.Duration, result any) *Error {
	var connected atomic.Bool
	trace := &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }}
	attempt, cancel := context.WithCancel(httptrace.WithClientTrace(ctx, trace))
	upload := time.Duration(len(r.body)) * time.Second / uploadBytesPerSecond
	timer := time.AfterFunc(limit+r.wait+upload, cancel)
	// Not through an http.Client, which would follow redirects.
	response, failure := c.transport.RoundTrip(r.encode(attempt, r.address, token))
	timedOut := !timer.Stop()
	if failure != nil {
		cancel()
		err, refused := failure.(*Error) // by the dialer
		switch {
		case timedOut || ctx.Err() != nil:
			err = newError(ErrDeadlineExceeded, "%s did not respond in time", r.address)
		case !refused:
			err = networkError(ErrConnectionLost, r.address, failure)
		}
		err.transient = true // the directory decides whether all members refuse this client
		if connected.Load() {
			err.Outcome = Unknown
		}
		return err
	}
	if response.Header.Get("Coord-Draining") != "" {
		c.directory.moveOn()
	}
	r.revision, _ = strconv.ParseUint(response.Header.Get("Coord-Revision"), 10, 64)
	if r.stream && response.StatusCode == http.StatusOK {
		*result.(*io.ReadCloser) = &watchedBody{response.Body, silenceMax, timer, cancel}
		return nil
	}
	response.Body = &watchedBody{response.Body, limit, timer, cancel}
	return decode(r.address, response, result)
}

// A watchedBody is a response's body whose Read fails if the member stays silent.
type watchedBody struct {
	body   io.ReadCloser
	limit  time.Duration
	timer  *time.Timer // calls cancel
	cancel context.CancelFunc
}

func (b *watchedBody) Read(into []byte) (int, error) {
	b.timer.Reset(b.limit)
	defer b.timer.Stop()
	return b.body.Read(into)
}

func (b *watchedBody) Close() error {
	defer b.cancel()
	return b.body.Close()
}
