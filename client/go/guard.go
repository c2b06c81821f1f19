package coord

// The guard of a write: the one that it is given, or else the one that its context implies.

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"sync"
)

// A Guardian is a *Lock, a *Leadership, a *Shard, a *Run, or the token of another process's.
type Guardian interface {
	guard() string
	broken() // the guard was refused
}

// Guard makes a write fail with ErrStaleToken unless the lock is held in the step that applies it.
//
// A write without Guard is guarded by the innermost exclusive hold of the same client that its context
// derives from, until that hold is released. The release waits for such writes. They fail unsent if
// that hold, or one around it, is known to be lost. A context that derives from no hold, such as
// context.Background(), implies no guard.
func Guard(lock Guardian) Option {
	if value := reflect.ValueOf(lock); !value.IsValid() || value.IsZero() {
		return Option{}
	} else if named, is := lock.(grantName); is && (named.name == "" || named.token == 0) {
		return Option{}
	}
	return Option{"guard", lock.guard(), lock}
}

func (l *Lock) guard() string { return grantName{l.claim.kind, l.claim.names[0], l.token}.guard() }

// LockToken stands for the grant of a lock to another process, which has passed on its token.
func LockToken(name string, token uint64) Guardian { return grantName{"lock", name, token} }

// ElectionToken is LockToken for a leadership.
func ElectionToken(name string, token uint64) Guardian { return grantName{"election", name, token} }

// ShardToken is LockToken for a shard.
func ShardToken(group string, shard int, token uint64) Guardian {
	if group == "" {
		return grantName{}
	}
	return grantName{"shard", fmt.Sprintf("%s:%d", group, shard), token}
}

type grantName struct {
	kind, name string
	token      uint64
}

func (g grantName) guard() string { return fmt.Sprintf("%s:%s:%d", g.kind, g.name, g.token) }
func (grantName) broken()         {}

// splitGuard separates a write's Guard, or nil, from its other options.
func splitGuard(options []Option) (guard Guardian, others []Option, err *Error) {
	for _, option := range options {
		switch {
		case option.name == "":
			return nil, nil, newError(ErrInvalidArgument, "an Option or a Guard is empty: is a variable unset?")
		case option.guard == nil:
			others = append(others, option)
		case guard != nil:
			return nil, nil, newError(ErrInvalidArgument, "a write takes one Guard: use LockAll for several names")
		default:
			guard = option.guard
		}
	}
	return guard, others, nil
}

// hasGuard reports whether the arguments were given a Guard, even an empty one.
func (a arguments) hasGuard() bool {
	_, empty := a[""]
	return empty || a["guard"] != nil
}

// A scope is the *hold or the *Shard that a holdContext belongs to.
type scope interface {
	ownErr() error // Err, without regard to outer holds
	// implies returns the guard for writes, which may be nil, and whether the scope lasts.
	implies() (guard Guardian, lasts bool)
	writes() *writeGate
}

// A writeGate counts the writes in flight that have taken a hold's guard implicitly. Its release
// would otherwise overtake those of goroutines that the work has not awaited, and fail them.
type writeGate struct {
	mu       sync.Mutex
	inFlight sync.WaitGroup
	closed   chan struct{} // nil until close begins; closed when that returns
}

// enter reports whether the write may take the guard, and must then call leave. A write that is too
// late waits until the hold's context has ended, or it would be sent without a guard.
func (g *writeGate) enter(ctx context.Context) bool {
	g.mu.Lock()
	closed := g.closed
	if closed == nil {
		g.inFlight.Add(1)
	}
	g.mu.Unlock()
	if closed != nil {
		select {
		case <-closed:
		case <-ctx.Done():
		}
	}
	return closed == nil
}

func (g *writeGate) leave() { g.inFlight.Done() }

// close waits for the writes while the session lasts, and then ends the hold's context. Only the
// first call does anything.
func (g *writeGate) close(s *session, cancel context.CancelFunc) {
	closed := make(chan struct{})
	g.mu.Lock()
	earlier := g.closed
	if earlier == nil {
		g.closed = closed
	}
	g.mu.Unlock()
	if earlier != nil {
		<-earlier
		return
	}
	defer close(closed)
	defer cancel()
	idle := make(chan struct{})
	go func() { g.inFlight.Wait(); close(idle) }()
	select {
	case <-idle:
	case <-s.renewing.Done():
	}
}

// The key for the innermost holdContext of a client that a context derives from.
type scopeKey struct{ client *Client }

// impliedGuard returns the guard of a write that was given none, or nil. If it returns a gate, even
// with an error, the write must leave that.
func (c *Client) impliedGuard(ctx context.Context) (innermost Guardian, entered *writeGate, err *Error) {
	for outer := ctx; ; {
		held, found := outer.Value(scopeKey{c}).(holdContext)
		if !found {
			return innermost, entered, nil
		}
		outer = held.Context
		guard, lasts := held.scope.implies()
		if lasts && guard != nil && innermost == nil && held.scope.writes().enter(ctx) {
			innermost, entered = guard, held.scope.writes()
		}
		// The cluster checks only one guard, and may still accept a session that is past its deadline.
		var loss *Error
		if lasts && innermost != nil && errors.As(held.scope.ownErr(), &loss) && errors.Is(loss, ErrLockLost) {
			if ctx.Err() != nil {
				return nil, entered, contextError(ctx, nil)
			}
			refusal := newError(ErrStaleToken, "the write was not sent after a loss: %s", loss.Message)
			refusal.cause, refusal.loss = ErrLockLost, loss
			return nil, entered, refusal
		}
	}
}
