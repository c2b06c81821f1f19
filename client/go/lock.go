package coord

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// The length of a waiter's long poll: short enough to notice a hung member.
const lockPoll = 2 * time.Second

// A Lock is held until Release, or until it is lost. The holder learns of a loss before anybody
// else can have the lock, unless an operator breaks it or the machine's clock stops. Only fencing
// covers every case: see Guard and Token.
type Lock struct{ *hold }

// A LockOption is an option of Lock, LockAll or Campaign.
type LockOption func(*claim)

// A claim is a request for a lock or a leadership.
type claim struct {
	kind  string // "lock" or "election"
	names []string
	ttl   time.Duration
	wait  *time.Duration // nil: as long as the context lasts
	delay time.Duration
	more  arguments
}

// Wait limits the wait, after which the call fails with ErrLockBusy. With 0 it does not wait.
func Wait(limit time.Duration) LockOption { return func(c *claim) { c.wait = &limit } }

// TTL sets how long the lock outlives a dead holder, instead of Config.TTL.
func TTL(ttl time.Duration) LockOption { return func(c *claim) { c.ttl = ttl } }

// Shared admits other holders that also ask for Shared.
func Shared() LockOption { return func(c *claim) { c.more["mode"] = "shared" } }

// Permits gives the lock n permits, of which a holder takes one. All requests must name the same n.
func Permits(n int) LockOption { return func(c *claim) { c.more["permits"] = n } }

// Take takes k of the lock's permits.
func Take(k int) LockOption { return func(c *claim) { c.more["take"] = k } }

// Delay keeps the lock free for that long if it is lost instead of released. It protects a
// resource that cannot check a fencing token.
func Delay(delay time.Duration) LockOption { return func(c *claim) { c.delay = delay } }

// Lock waits for a lock, in the order of arrival. Two goroutines exclude each other like two
// processes. Once it is queued, the wait outlasts any outage.
//
// The end of ctx ends the wait, and later the lock's Context, but only Release releases the lock.
// So limit the wait with Wait rather than with a deadline.
func (c *Client) Lock(ctx context.Context, name string, options ...LockOption) (*Lock, error) {
	return c.LockAll(ctx, []string{name}, options...)
}

// LockAll is Lock for several names, which are granted in one step and so cannot deadlock.
func (c *Client) LockAll(ctx context.Context, names []string, options ...LockOption) (*Lock, error) {
	if len(names) == 0 {
		return nil, newError(ErrInvalidArgument, "no lock name is given")
	}
	return c.acquire(ctx, claim{kind: "lock", names: append([]string(nil), names...), more: arguments{}}, options)
}

// Token returns the fencing token, which grows with every grant. Pass it to other systems, and have
// them reject a token below the highest that they have seen.
func (l *Lock) Token() uint64 { return l.token }

// Release ends the lock's Context and releases the lock, so stop the work first. The error matches
// ErrLockLost if the lock was lost before. After any other error, the client keeps trying, and the lock
// ends with its TTL at the latest. Further calls return the same result.
func (l *Lock) Release() error {
	return l.end(func() *Error {
		s := l.session
		ctx, cancel := context.WithTimeout(s.client.background, s.client.config.Timeout)
		defer cancel()
		err := s.write(ctx, l.claim.request(http.MethodDelete, arguments{"session": s.id, "token": l.token}), nil)
		if err == nil {
			s.client.pool.put(s)
			return nil
		}
		s.discard()
		if err.Outcome == NotApplied && (err.Code.isVerdict() || err.Code == ErrSessionExpired) {
			err.cause = ErrLockLost
		}
		return err
	})
}

func (c *Client) acquire(parent context.Context, wanted claim, options []LockOption) (*Lock, error) {
	wanted.ttl = c.config.TTL
	for _, apply := range options {
		apply(&wanted)
	}
	ctx, unbind := c.bind(parent)
	defer unbind()
	w := waiter{claim: wanted, began: time.Now()}
	for {
		s, err := c.pool.borrow(ctx, wanted.ttl)
		if err == nil {
			var token uint64
			var held *hold
			if token, err = w.await(ctx, s); err == nil {
				if held, err = newHold(parent, s, wanted, token); err == nil {
					return &Lock{held}, nil
				}
			}
			if err.Code == ErrLockBusy {
				c.pool.put(s)
			} else {
				s.discard() // it may be queued, or even hold the lock
			}
		}
		if !w.outlasts(ctx, err) {
			failure := *err
			if failure.cause == ErrLockLost { // the caller has held nothing
				failure.cause = nil
			}
			return nil, &failure
		}
	}
}

type waiter struct {
	claim
	began    time.Time
	queued   bool // at some time
	replaced bool // a session has ended under it
}

// left returns how much of the wait remains, or more than a poll if it has no limit.
func (w *waiter) left() time.Duration {
	if w.wait == nil {
		return 2 * lockPoll
	}
	return *w.wait - time.Since(w.began)
}

// outlasts reports whether to go on with another session. An idle one may have ended unnoticed.
func (w *waiter) outlasts(ctx context.Context, err *Error) bool {
	ended := err.Code == ErrSessionExpired || err.Code == ErrLeaseNotFound
	if ended && !w.replaced {
		w.replaced = true
		return true
	}
	return (ended || err.transient) && w.queued && w.left() > 0 && ctx.Err() == nil
}

// await returns the token. After ErrLockBusy, the session is not queued.
func (w *waiter) await(ctx context.Context, s *session) (uint64, *Error) {
	for {
		r := w.poll(s)
		var state struct{ Token uint64 }
		attempts, cancel := context.WithTimeout(ctx, r.wait+s.client.config.Timeout)
		err := s.write(attempts, r, &state)
		cancel()
		switch {
		case err == nil && state.Token != 0:
			return state.Token, nil
		case err == nil || err.Code == errLockCancelled:
			w.queued = true
		case !err.transient || !w.queued || w.left() <= 0 || ctx.Err() != nil:
			return 0, err
		}
		if err := s.check(); err != nil {
			return 0, err
		}
	}
}

// poll returns the next request. The last one leaves the queue when its wait ends.
func (w *waiter) poll(s *session) *request {
	fields := arguments{"session": s.id}
	for name, value := range w.more {
		fields[name] = value
	}
	if w.delay != 0 {
		fields["delay"] = formatDuration(w.delay)
	}
	r := &request{method: http.MethodPost, path: w.kind + "s/"}
	if left := w.left(); left > lockPoll {
		// The first request returns at once, so that the waiter knows that it is queued.
		if fields["keep_place"] = true; w.queued {
			r.wait = lockPoll
		}
	} else if w.queued || *w.wait > 0 {
		r.wait = clamp(left, time.Millisecond, lockPoll)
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
	r.body = jsonBody(fields)
	return r
}

// request addresses the claim. Any of several names stands for all.
func (c claim) request(method string, query arguments) *request {
	query["name"] = c.names[0]
	return &request{method: method, path: c.kind + "s/", query: query}
}

func (c claim) String() string {
	quoted := make([]string, len(c.names))
	for i, name := range c.names {
		quoted[i] = strconv.Quote(name)
	}
	return fmt.Sprintf("the %s %s", c.kind, strings.Join(quoted, ", "))
}

type lockResponse struct {
	Value   blob
	Holders []struct{ Token uint64 }
}
