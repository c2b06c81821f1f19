package coord

// Attempts and retries of one request.

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand"
	"net"
	"net/http"
	"net/http/httptrace"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// How long a first attempt may take to connect, and then how long the member may be silent. It
	// doubles with each attempt that times out.
	attemptTimeout = time.Second
	// A member that has not responded in this time when the caller's deadline passes counts as
	// failed. Otherwise callers with short deadlines would never fail over.
	suspectAfter = 100 * time.Millisecond
	// An attempt gets another second for each of these in its body.
	uploadBytesPerSecond = 256 << 10

	backoffMin = 5 * time.Millisecond
	backoffMax = 200 * time.Millisecond
	// Before a holder or a waiter repeats a call that has failed.
	retryPause = 250 * time.Millisecond
)

type request struct {
	method string
	path   string // after /v1/
	query  arguments
	body   string
	number string        // "SESSION/NUMBER" of a numbered write
	stream bool          // a watch, whose result is an *io.ReadCloser
	wait   time.Duration // how long the member may delay the response on purpose
	limit  time.Duration // instead of attemptTimeout
	urgent bool          // a claim depends on it: see sendUrgently
	spare  bool          // one attempt for each limit, which does not double
	// The caller has another route, so a proxy's error page is final.
	optional bool

	// Of the last attempt.
	target   *target
	sent     time.Duration // by uptime
	revision uint64        // the header Coord-Revision
}

// send repeats the request until it succeeds, fails for good, or the context ends. The request
// must be numbered or safe to repeat.
func (c *Client) send(ctx context.Context, r *request, result any) *Error {
	if r.urgent {
		return c.sendUrgently(ctx, r, result)
	}
	return c.sendUntil(ctx, ctx, r, result)
}

// sendUrgently overlaps the attempts. Few fit into a TTL in sequence, and a balancer may give them
// all to a hung member. At a member's own address, an early second attempt would only add load.
func (c *Client) sendUrgently(ctx context.Context, r *request, result any) (err *Error) {
	if _, _, err := c.directory.pick(ctx); err != nil {
		return err
	}
	count, gap := 2, 2*r.firstLimit()
	if c.directory.mayBeBalanced() {
		count, gap = 3, r.firstLimit()/2
	}
	var first sync.Once
	var inDoubt atomic.Bool
	var body json.RawMessage
	original := *r
	race(ctx, count, gap, func(ctx context.Context, i int) bool {
		var response json.RawMessage
		own := original
		own.spare = i > 0
		failure := c.sendUntil(ctx, ctx, &own, &response)
		if failure != nil && failure.Outcome != NotApplied {
			inDoubt.Store(true)
		}
		first.Do(func() { *r, body, err = own, response, failure })
		return true
	})
	switch {
	case err == nil && result != nil && json.Unmarshal(body, result) != nil:
		return newError(ErrInternal, "%s sent a malformed response", r.target.address).inDoubt()
	case err != nil && inDoubt.Load() && err.Outcome == NotApplied && !err.Code.isVerdict():
		err.Outcome = Unknown
	}
	return err
}

func (r *request) firstLimit() time.Duration {
	if r.limit != 0 {
		return r.limit
	}
	return attemptTimeout
}

// sendUntil is send with a longer context for the attempts, which a stream needs.
func (c *Client) sendUntil(ctx, attempts context.Context, r *request, result any) *Error {
	var last *Error
	inDoubt := false // an attempt may have been applied
	limit, backoff := r.firstLimit(), backoffMin
	limitMax := limit + c.config.Timeout
	for ctx.Err() == nil {
		chosen, token, err := c.directory.pick(ctx)
		if deadline, ok := ctx.Deadline(); ok && r.stream {
			limit = clamp(time.Until(deadline), 0, limit)
		}
		if err == nil {
			err = c.attempt(attempts, chosen, token, r, limit, result)
		}
		if err == nil {
			return nil
		}
		// Without the session, this attempt had no effect. The member reports an unknown outcome
		// because it cannot know of earlier ones.
		if err.Code == ErrSessionExpired || r.method == http.MethodGet {
			err.Outcome = NotApplied
		}
		if (!err.transient && err.cause == nil) || (err.stranger && r.optional) {
			if inDoubt && err.Outcome == NotApplied && !err.Code.isVerdict() {
				err.Outcome = Unknown
			}
			return err
		}
		inDoubt = inDoubt || err.Outcome != NotApplied
		if last == nil || ctx.Err() == nil || (err.Code == ErrUnreachable && last.Code == ErrUnreachable) {
			last = err
		}
		if r.spare {
			sleep(ctx, r.sent+limit-uptime())
		} else if err.Code == ErrDeadlineExceeded {
			limit = clamp(2*limit, 0, limitMax)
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

// mayPass reports whether waiting can mend the failure of a call.
func (c *Client) mayPass(err *Error) bool {
	return err.isLocal() || (err.Code == ErrUnauthenticated && c.login.mayRecover())
}

// attempt sends the request once, and reports a failure of the member to the directory.
func (c *Client) attempt(ctx context.Context, chosen *target, token string, r *request, limit time.Duration, result any) *Error {
	r.target, r.sent = chosen, uptime()
	err := c.roundTrip(ctx, token, r, limit, result)
	switch {
	case err == nil:
		c.directory.succeed(chosen, r)
	case err.Code == ErrOverloaded:
	case ctx.Err() != nil:
		if ctx.Err() == context.DeadlineExceeded && uptime()-r.sent > r.wait+suspectAfter {
			c.directory.fail(chosen, r.sent, err)
		}
	case err.Code == ErrUnauthenticated:
		err.transient = c.login.forget(token)
	case err.unwelcome || err.Code == ErrTLS || err.Code == ErrWrongCluster:
		err.transient = c.directory.fail(chosen, r.sent, err)
	case err.isLocal():
		c.directory.fail(chosen, r.sent, err)
	}
	return err
}

func (c *Client) roundTrip(ctx context.Context, token string, r *request, limit time.Duration, result any) *Error {
	address := r.target.address
	attempt, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(limit, cancel)
	patience := limit + r.wait + time.Duration(len(r.body))*time.Second/uploadBytesPerSecond
	var socket atomic.Pointer[net.Conn]
	attempt = httptrace.WithClientTrace(attempt, &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
		socket.Store(&got.Conn)
		timer.Reset(patience)
	}})
	// Not through an http.Client, which would follow redirects.
	response, failure := c.transport.RoundTrip(r.encode(attempt, address, token, c.directory.known()))
	timer.Stop()
	if failure != nil {
		defer cancel()
		err, refused := failure.(*Error) // by connect
		switch {
		case attempt.Err() != nil || ctx.Err() != nil:
			err = newError(ErrDeadlineExceeded, "%s did not respond in time", address)
			err.transient = true
		case refused:
			err.unwelcome = true
		default:
			err = socketError(ErrConnectionLost, address, failure)
		}
		if socket.Load() != nil {
			err.Outcome = Unknown
		}
		return err
	}
	if err := c.checkSource(response, *socket.Load()); err != nil {
		response.Body.Close()
		cancel()
		return networkError(ErrConnectionLost, address, err).inDoubt()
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
	return decode(address, response, result)
}

// checkSource refuses a result or a "not found" that may be from an older member of another cluster.
func (c *Client) checkSource(response *http.Response, socket net.Conn) error {
	if response.StatusCode >= 300 && response.StatusCode != http.StatusNotFound {
		return nil
	}
	checks := response.Header.Get(clusterHeader) != ""
	c.directory.noteVersion(checks)
	if _, greeted := socket.(greetedSocket); checks || greeted {
		return nil
	}
	socket.Close()
	return errors.New("the response does not name its cluster")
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
