package coord

// Attempts and retries of one request.

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"
)

const (
	// How long a member may be silent before the next attempt begins. It doubles with each one.
	attemptTimeout = time.Second
	// A member that has not responded in this time when the caller's deadline passes counts as
	// failed. Otherwise callers with short deadlines would never fail over.
	suspectAfter = 100 * time.Millisecond
	// An attempt gets another second for each of these in its body.
	uploadBytesPerSecond = 256 << 10

	// Beyond backoffShort, the backoff is a quarter of the time for which the request has failed.
	backoffMin   = 5 * time.Millisecond
	backoffShort = 200 * time.Millisecond
	backoffMax   = time.Second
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
	urgent bool          // a claim depends on it: see limitAfter
	renews bool          // a renewal or a check after it, which takes a connection to any member
	// The caller has another route, so a proxy's error page is final.
	optional bool

	// Of the last attempt.
	target   *target
	sent     time.Duration // by uptime
	revision uint64        // the header Coord-Revision
	repeated bool          // an earlier one may have been applied
}

// An answer is the end of an attempt, or its timeout.
type answer struct {
	target   *target // nil if nothing was sent
	sent     time.Duration
	response *http.Response
	body     []byte
	err      *Error
}

// lasts reports whether the request occupies its connection for long.
func (r *request) lasts() bool { return r.stream || r.wait > 0 }

// limitAfter returns the limit of an attempt after that many timeouts. Few doublings fit into a TTL,
// and a balancer may give them all to a hung member, so urgent attempts keep their pace at first.
func (c *Client) limitAfter(r *request, timeouts int) time.Duration {
	first := r.limit
	if first == 0 {
		first = attemptTimeout
	}
	if r.urgent && c.directory.mayBeBalanced() {
		first, timeouts = first/2, timeouts-8
	} else if r.urgent {
		timeouts--
	}
	return clamp(first<<clamp(timeouts, 0, 16), 0, first+c.config.Timeout)
}

// send repeats the request until it succeeds, fails for good, or the context ends. The request
// must be numbered or safe to repeat. An attempt that has timed out goes on, and the first answer counts.
func (c *Client) send(ctx context.Context, r *request, result any) *Error {
	return c.sendUntil(ctx, ctx, r, result)
}

// sendUntil is send with a longer context for the attempts, which a stream needs.
func (c *Client) sendUntil(ctx, attempts context.Context, r *request, result any) *Error {
	var last *Error
	inDoubt := false // an attempt may have been applied
	began, timeouts, backoff, late := uptime(), 0, backoffMin, make(chan answer, 1)
	for ctx.Err() == nil {
		r.repeated = inDoubt
		err := c.accept(r, c.attempt(ctx, attempts, r, timeouts, late), result)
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
		if err.Code == ErrDeadlineExceeded {
			timeouts++
		}
		sleep(ctx, err.retryAfter+random(backoff))
		backoff = clamp(2*backoff, backoffMin, clamp((uptime()-began)/4, backoffShort, backoffMax))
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

// attempt sends the request once, and returns its answer, its timeout, or an earlier attempt's answer.
func (c *Client) attempt(ctx, attempts context.Context, r *request, timeouts int, late chan answer) answer {
	link, token, err := c.directory.take(ctx, r, late)
	if err != nil {
		return answer{err: err}
	} else if link == nil {
		return <-late
	}
	// Cancelling closes the connection, so a request that will end soon is left to end. But at a hung
	// member, callers that give up early would pile up connections.
	if !r.stream && r.wait <= lockPoll && !c.directory.hasPlenty(link.target) {
		attempts = c.background
	}
	own, t, limit := *r, link.target, c.limitAfter(r, timeouts)
	patience := limit + r.wait + time.Duration(len(r.body))*time.Second/uploadBytesPerSecond
	encoded, sent, current := r.encode(t.address, token, c.directory.known()), uptime(), make(chan answer, 1)
	timeout := func() answer {
		c.directory.fail(t, sent, timeoutError(t.address))
		return answer{target: t, sent: sent, err: timeoutError(t.address)}
	}
	go func() {
		to, a := current, answer{target: t, sent: sent}
		a.response, a.err = link.roundTrip(attempts, encoded, patience, clamp(limit, silenceMax, forever), func() bool {
			current <- timeout()
			to = late
			return !own.stream
		})
		if a.err == nil {
			a.body, a.err = c.receive(attempts, link, &own, a.response)
		}
		var failure *Error
		if a.err == nil || attempts.Err() == nil {
			failure = c.judge(&own, a, token)
		}
		if to == late && failure == nil && attempts.Err() == nil {
			select {
			case late <- a:
			default:
			}
		}
		if !own.stream || a.err != nil {
			c.directory.release(link, failure.clone())
		}
		if to == current {
			current <- a
		}
	}()
	select {
	case a := <-current:
		return a
	case a := <-late:
		return a
	case <-ctx.Done():
		if ctx.Err() == context.DeadlineExceeded && uptime()-sent > r.wait+suspectAfter {
			return timeout()
		}
		return answer{target: t, sent: sent, err: timeoutError(t.address)}
	}
}

// receive reads a response. A stream keeps its connection until it is closed or the context ends.
func (c *Client) receive(ctx context.Context, link *connection, r *request, response *http.Response) ([]byte, *Error) {
	c.directory.noteResponse(link, response)
	// It may be from an older member of another cluster.
	if isResult(response) && response.Header.Get(clusterHeader) == "" && !link.greeted {
		link.close()
		return nil, networkError(ErrConnectionLost, link.target.address, errors.New("the response does not name its cluster")).inDoubt()
	}
	if !r.stream || response.StatusCode >= 300 {
		return link.finish(response)
	}
	ctx, cancel := context.WithCancel(ctx)
	response.Body = &stream{response.Body, cancel}
	go func() {
		<-ctx.Done()
		link.close()
		c.directory.release(link, nil)
	}()
	return nil, nil
}

// judge reports an answer to the directory. It returns the error unless that is the cluster's verdict.
func (c *Client) judge(r *request, a answer, token string) *Error {
	switch err := a.err; {
	case err != nil && err.Code == ErrOverloaded:
	case err != nil && err.Code == ErrUnauthenticated:
		err.transient = c.login.forget(token)
	case err != nil && (err.unwelcome || err.Code == ErrTLS || err.Code == ErrWrongCluster):
		err.transient = c.directory.fail(a.target, a.sent, err)
	case err != nil && err.isLocal():
		c.directory.fail(a.target, a.sent, err)
	default:
		c.directory.succeed(a.target, err == nil && r.method != http.MethodGet)
		return nil
	}
	return a.err
}

// accept stores an answer in the request and in the result.
func (c *Client) accept(r *request, a answer, result any) *Error {
	if a.target != nil {
		r.target, r.sent = a.target, a.sent
	}
	if a.response != nil {
		r.revision, _ = strconv.ParseUint(a.response.Header.Get("Coord-Revision"), 10, 64)
	}
	if a.err != nil {
		return a.err
	} else if r.stream {
		*result.(*io.ReadCloser) = a.response.Body
		return nil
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
