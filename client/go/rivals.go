package coord

// Attempts and their rivals. A silent attempt goes on, and a rival starts at another address, because
// the client cannot know whether one member hangs or the cluster is slow. So silence counts against
// a member only when its attempt is no longer awaited: a rival has won, or the caller has given up.

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"
)

// With attempts at so many addresses, a further one is unlikely to do better.
const addressesTried = 3

// An attempt is one sending of a request. Its times are by uptime.
type attempt struct {
	request   request
	target    *target // nil if nothing was sent
	sent      time.Duration
	overdueAt time.Duration      // when it gets a rival
	cancel    context.CancelFunc // closes its connection
	contests  atomic.Int32       // that await it; several for a shared renewal
	responds  atomic.Bool        // the head of the response has arrived
	ended     chan struct{}      // closed when the fields below are set

	response *http.Response
	body     []byte
	err      *Error
	failure  *Error // the same, unless that is the cluster's verdict
}

// A contest has the attempts in flight for one call, or for the renewals of one session. It belongs
// to one goroutine.
type contest struct {
	client  *Client
	flights []*attempt    // the oldest first
	newest  *attempt      // even if it has ended
	rivals  int           // so far
	wake    chan struct{} // gets an element when an attempt ends
}

func (c *Client) newContest() *contest { return &contest{client: c, wake: make(chan struct{}, 1)} }

// start sends the request, and wakes this contest and the others at its end. If an earlier attempt
// ends while there is no connection, start returns nil. A stream lasts as long as its parent.
func (v *contest) start(ctx, parent context.Context, r *request, others ...*contest) *attempt {
	c, a := v.client, &attempt{request: *r, ended: make(chan struct{})}
	link, token, err := c.directory.take(ctx, r, v)
	if a.sent = uptime(); err != nil {
		a.err, a.failure, a.cancel = err, err, func() {}
		close(a.ended)
		return a
	} else if link == nil {
		return nil
	}
	if v.awaitsNewest() {
		v.rivals++
	}
	patience := v.patience(r, link.target)
	a.target, a.overdueAt = link.target, a.sent+patience
	parent, a.cancel = context.WithCancel(parent)
	encoded := r.encode(a.target.address, token, c.directory.known())
	go func() {
		silence := clamp(patience-a.request.wait, silenceMax, forever)
		if a.response, a.err = link.roundTrip(parent, encoded, patience, a.request.lingering(c), silence); a.err == nil {
			a.responds.Store(true)
			a.body, a.err = a.receive(link)
		}
		if a.err == nil && a.request.onSuccess != nil {
			a.err = a.request.onSuccess(a)
		}
		if a.err == nil || parent.Err() == nil {
			a.failure = c.judge(a, token)
		}
		end := func() {
			close(a.ended)
			for _, each := range append(others, v) {
				select {
				case each.wake <- struct{}{}:
				default:
				}
			}
		}
		if a.request.stream && a.err == nil {
			end()
			<-parent.Done()
			link.close()
			c.directory.release(link, nil, func() {})
		} else {
			a.cancel()
			c.directory.release(link, a.failure.clone(), end)
		}
	}()
	return a
}

// patience returns how long an attempt at the target may be silent.
func (v *contest) patience(r *request, t *target) time.Duration {
	expected := r.wait + time.Duration(len(r.body))*time.Second/uploadBytesPerSecond
	if r.timers == nil {
		return expected + clamp(attemptTimeout<<clamp(v.rivals, 0, 16), 0, attemptTimeout+v.client.config.Timeout)
	}
	addresses := map[*target]bool{t: true}
	for _, a := range v.flights {
		addresses[a.target] = true
	}
	if len(addresses) < addressesTried {
		return expected + r.timers.rivalAfter
	}
	return expected + clamp(r.timers.renewAfter, r.timers.rivalAfter, forever)
}

// add awaits an attempt from now on.
func (v *contest) add(a *attempt) {
	a.contests.Add(1)
	v.flights, v.newest = append(v.flights, a), a
}

// await returns an attempt that has ended, or nil at the given time or the end of the context.
func (v *contest) await(ctx context.Context, until time.Duration) *attempt {
	timer := time.NewTimer(until - uptime())
	defer timer.Stop()
	for {
		if len(v.wake) > 0 {
			<-v.wake
		}
		for _, a := range v.flights {
			if a.hasEnded() {
				v.flights = without(v.flights, a)
				return a
			}
		}
		select {
		case <-v.wake:
		case <-timer.C:
			return nil
		case <-ctx.Done():
			return nil
		}
	}
}

// abandonBefore stops awaiting the attempts that were sent before that time.
func (v *contest) abandonBefore(sent time.Duration) {
	for len(v.flights) > 0 && v.flights[0].sent < sent {
		v.abandon(v.flights[0])
	}
}

// abandon stops awaiting an attempt. Cancelling it costs the connection, so it is left to end.
// But at a hung member, callers that give up early would pile up connections.
func (v *contest) abandon(a *attempt) {
	if v.flights = without(v.flights, a); a.contests.Add(-1) > 0 {
		return
	}
	d, isLong := v.client.directory, a.request.stream || a.request.wait > lockPoll
	settle := func() {
		if a.hasEnded() {
			a.cancel()
			return
		}
		if !a.responds.Load() && uptime() >= a.overdueAt {
			d.fail(a.target, a.sent, timeoutError(a.target.address))
		}
		if isLong || d.hasPlenty(a.target) {
			a.cancel()
		}
	}
	if left := a.overdueAt - uptime(); left > 0 && !isLong {
		time.AfterFunc(left, settle)
	} else {
		settle()
	}
}

func (v *contest) awaitsNewest() bool { return contains(v.flights, v.newest) }

// silentSince returns when the last attempt in flight was sent. There must be one.
func (v *contest) silentSince() time.Duration { return v.flights[len(v.flights)-1].sent }

// mayConnect reports whether the next attempt may open a connection. During an election a whole fleet's
// renewals are silent, and handshakes would only delay them. So a renewal's rival waits longer for a
// standing connection. Any other rival has a caller, whose wait may be short.
func (v *contest) mayConnect(r *request) bool {
	if len(v.flights) == 0 || r.timers == nil {
		return true
	}
	silence := attemptTimeout
	if r.renews {
		silence = time.Duration(clamp(len(v.flights)+1, 2, addressesTried)) * r.timers.rivalAfter
	}
	return uptime() >= v.silentSince()+silence
}

// isAt reports whether an attempt is in flight at the target.
func (v *contest) isAt(t *target) bool {
	for _, a := range v.flights {
		if a.target == t {
			return true
		}
	}
	return false
}

func (a *attempt) hasEnded() bool {
	select {
	case <-a.ended:
		return true
	default:
		return false
	}
}

// receive reads the response, unless that is a stream.
func (a *attempt) receive(link *connection) ([]byte, *Error) {
	link.client.directory.noteResponse(link, a.response)
	address, named, own := a.target.address, a.response.Header.Get(clusterHeader), link.client.directory.known()
	switch {
	case isFromMember(a.response) && isResult(a.response) && named != own.Cluster:
		link.close() // a proxy has removed the request's header, so that the member could not refuse it
		return nil, foreignError(&view{address: address}, own).inDoubt()
	case !a.request.stream || a.response.StatusCode >= 300:
		return link.finish(a.response)
	case !isFromMember(a.response):
		link.close() // the page may have no end
		return nil, strangerError(address, a.response, nil)
	}
	return nil, nil
}

// judge reports the end of an attempt to the directory. It returns the error unless that is the cluster's verdict.
func (c *Client) judge(a *attempt, token string) *Error {
	switch err := a.err; {
	case err != nil && err.Code == ErrOverloaded:
	case err != nil && err.Code == ErrUnauthenticated && c.config.byCertificate():
		if !err.transient {
			err.retryAfter = c.login.pauseAfterRefusal(&a.request)
		}
	case err != nil && err.Code == ErrUnauthenticated:
		err.transient = c.login.forget(token)
	case err != nil && (err.unwelcome || err.Code == ErrTLS || err.Code == ErrWrongCluster):
		err.transient = c.directory.fail(a.target, a.sent, err)
	case err != nil && err.isLocal():
		c.directory.fail(a.target, a.sent, err)
	default:
		c.login.certificateRefusedAt.Store(0)
		c.directory.succeed(a.target)
		return nil
	}
	return a.err
}
