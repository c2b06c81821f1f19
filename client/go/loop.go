package coord

// What Lead, Join and View share: which errors they outlast, and how they run a work. The rules are
// in client/docs/services.md.

import (
	"context"
	"errors"
	"log"
	"sync"
	"sync/atomic"
	"time"
)

// A loop logs at most one error in this time. In an outage, every shard has one.
const logInterval = 10 * time.Second

// A loop is safe for concurrent use.
type loop struct {
	client  *Client
	subject string
	ctx     context.Context // ends with the caller's, with the client, and at the first failure
	stop    context.CancelFunc
	// The loop's own request has succeeded once, so the client's settings are right.
	accepted atomic.Bool

	mu       sync.Mutex
	failure  error
	last     *Error // that it has outlasted
	loggedAt time.Time
}

func (c *Client) newLoop(ctx context.Context, subject string) *loop {
	l := &loop{client: c, subject: subject}
	l.ctx, l.stop = c.bind(ctx)
	return l
}

// repeat calls attempt until it succeeds, which it reports, fails for good, or ctx ends.
func (l *loop) repeat(ctx context.Context, attempt func() error) bool {
	for ctx.Err() == nil {
		err := attempt()
		var passing *Error
		switch {
		case err == nil:
			return true
		case ctx.Err() != nil && (errors.Is(err, ctx.Err()) || isInterruption(err)):
		case errors.As(err, &passing) && l.outlasts(passing):
			l.note(passing)
			sleep(ctx, passing.retryAfter+retryPause+random(retryPause/4))
		default:
			l.fail(err)
			return false
		}
	}
	return false
}

func isInterruption(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, ErrLockLost) ||
		errors.Is(err, ErrStaleToken) || errors.Is(err, ErrLockNotHeld)
}

func (l *loop) outlasts(err *Error) bool {
	switch err.Code {
	case ErrSessionExpired, ErrLeaseNotFound, errLockCancelled, ErrStorageFull, ErrCompacted:
		return true
	}
	return err.transient || (l.accepted.Load() && l.client.mayPass(err))
}

func (l *loop) note(err *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.last = err; time.Since(l.loggedAt) < logInterval {
		return
	}
	l.loggedAt = time.Now()
	logger := l.client.config.ErrorLog
	if logger == nil {
		logger = log.Default()
	}
	logger.Printf("%v; retrying for %s", err, l.subject)
}

// fail ends the loop. The first error stays.
func (l *loop) fail(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil {
		l.failure = err
	}
	l.stop()
}

// err returns the loop's failure, or else why ctx has ended, or nil.
func (l *loop) err(ctx context.Context) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.failure != nil || ctx.Err() == nil:
		return l.failure
	case l.accepted.Load(): // the last error may be days old
		return contextError(ctx, nil)
	}
	return contextError(ctx, l.last)
}
