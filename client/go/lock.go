package coord

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// A Lock is held until Release, or until it is lost. The holder learns of a loss before anybody
// else can have the lock, unless an operator skips the wait after a break, or the machine's clock
// stops. Only fencing covers every case: see Guard and Token.
type Lock struct{ *hold }

// A LockOption is an option of Lock, LockAll, Campaign, Lead, Join or RunOnce.
type LockOption func(*claim)

// A claim is a request for a lock, a leadership or a place in a group.
type claim struct {
	kind  string // "lock", "election" or "group"
	names []string
	ttl   time.Duration
	wait  *time.Duration // nil: as long as the context lasts
	delay time.Duration
	more  arguments

	unguarded    bool
	onError      func(error)
	returnWithin time.Duration
	loop         *loop          // of Lead
	worker       *worker        // of a group
	job          *jobCall       // of RunOnce
	maxTime      *time.Duration // of RunOnce; nil: no limit
}

// Wait limits the wait, after which the call fails with ErrLockBusy. With 0 it does not wait.
// If no member responds, the call ends half a second after the limit, but not before 1.5 s; with
// 0, after Config.Timeout.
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

// Unguarded keeps the hold from guarding the writes that get its context. Guard still applies.
func Unguarded() LockOption { return func(c *claim) { c.unguarded = true } }

// WorkerID gives Join an id that outlasts the process, such as its pod's name. All workers with one
// id have one share. One of them is active, and the newest of the others takes over from it.
func WorkerID(id string) LockOption { return func(c *claim) { c.more["id"] = blob(id) } }

// ReturnWithin makes the shards of a worker with a WorkerID wait that long for the next one with
// that id, before they go to others.
func ReturnWithin(limit time.Duration) LockOption { return func(c *claim) { c.returnWithin = limit } }

// Lock waits for a lock, in the order of arrival. Two goroutines exclude each other like two
// processes. Once the request may have reached the cluster, the wait outlasts any outage.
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

// Token returns the fencing token, which grows with every grant. Store it in another system before
// the first read and with every write, and have that system refuse a token below the stored one.
func (l *Lock) Token() uint64 { return l.token }

// Release waits for the writes that the lock's Context guards, ends that context, and releases the
// lock, so stop the work first. Call it after a loss too: after a break, the next holder waits for
// it. The error matches ErrLockLost if the lock was lost before. After any other error, the client
// keeps trying until the cluster responds or the client is closed. Further calls return the same result.
func (l *Lock) Release() error {
	return l.end(func() *Error {
		s := l.session
		ctx, cancel := context.WithTimeout(s.client.background, s.client.config.Timeout)
		defer cancel()
		r := l.claim.request(http.MethodDelete, arguments{"session": s.id, "token": l.token})
		r.timers = claimTimers
		err := s.write(ctx, r, nil)
		if err == nil {
			s.client.pool.put(s)
			return nil
		}
		s.client.pool.withdraw(s, l.claim)
		if err.Outcome == NotApplied && (err.Code.isVerdict() || err.Code == ErrSessionExpired) {
			err.cause = ErrLockLost
		}
		return err
	})
}

func (c *claim) apply(client *Client, options []LockOption) error {
	c.ttl = client.config.TTL
	for _, option := range options {
		option(c)
	}
	if c.delay != 0 && c.delay < time.Millisecond {
		return newError(ErrInvalidArgument, "Delay must be positive and needs a unit, as in 30 * time.Second")
	}
	if id, window := c.more["id"], c.more["window"]; c.job != nil && ((id == nil) == (window == nil) || id == blob("") || window == "0ms") {
		return newError(ErrInvalidArgument, "RunOnce needs either a RunID that is not empty, or a Window with a unit, as in time.Hour")
	}
	if c.maxTime != nil && (c.job == nil || *c.maxTime < time.Millisecond) {
		return newError(ErrInvalidArgument, "MaxTime is only for RunOnce, must be positive and needs a unit, as in time.Hour")
	}
	if c.returnWithin != 0 {
		if c.returnWithin < time.Millisecond || c.more["id"] == nil {
			return newError(ErrInvalidArgument, "ReturnWithin needs a WorkerID, and a unit, as in 30 * time.Second")
		}
		c.more["return_within"] = formatDuration(c.returnWithin)
	}
	return nil
}

func (c *claim) applyForLoop(client *Client, options []LockOption) error {
	if err := c.apply(client, options); err != nil || c.wait == nil {
		return err
	}
	return newError(ErrInvalidArgument, "Lead and Join take no Wait: they last as long as their context")
}

// terms returns the arguments with which a session makes the claim.
func (c claim) terms(s *session) arguments {
	fields := arguments{"session": s.id}
	for name, value := range c.more {
		fields[name] = value
	}
	if c.delay != 0 {
		fields["delay"] = formatDuration(c.delay)
	}
	return fields
}

// request addresses the claim. Any of several names stands for all.
func (c claim) request(method string, query arguments) *request {
	query["name"] = c.names[0]
	return &request{method: method, path: c.kind + "s/", query: query}
}

// isExclusive reports whether the claim is for a lock or a leadership that has one holder at a time.
func (c claim) isExclusive() bool {
	permits, _ := c.more["permits"].(int)
	return (c.kind == "lock" || c.kind == "election") && c.more["mode"] == nil && permits <= 1
}

func (c claim) overlaps(other claim) bool {
	for _, name := range c.names {
		if c.kind == other.kind && contains(other.names, name) {
			return true
		}
	}
	return false
}

func (c claim) String() string {
	quoted := make([]string, len(c.names))
	for i, name := range c.names {
		quoted[i] = strconv.Quote(name)
	}
	return fmt.Sprintf("the %s %s", c.kind, strings.Join(quoted, ", "))
}
