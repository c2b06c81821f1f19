package coord

// Failures and hangs that a loop with OnError outlasts: the pauses after them, and the marks that
// show them in the group.

import (
	"context"
	"fmt"
	"net/http"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"
)

const (
	failurePauseMin, failurePauseMax = 250 * time.Millisecond, 30 * time.Second
	// For how long the work must run again without a failure.
	recoveryTime = 10 * time.Second
	// For how long a grant may wait for the work of the shard's last grant, which was broken.
	hungAfter = 10 * time.Second
	// Marks end without a signal.
	markReview = 500 * time.Millisecond
	// Long, because each failure is logged.
	markRetry      = 5 * time.Second
	reasonBytesMax = 256
	// How often, and for how long, a work must return temporary errors before they are failures.
	relapsesMin, relapsePatience = 3, 10 * time.Second
	relapseGapMax                = 2 * failurePauseMax
)

// OnError keeps Lead and Join running when the work fails or panics. The handler gets the error,
// in Join a *ShardError, on the goroutine of that work, which runs again after a growing pause.
// Meanwhile Lead has resigned, and Join marks the shard as failing. A shard that keeps failing moves
// to another worker. The handler also gets a temporary error that the work keeps returning.
func OnError(handler func(error)) LockOption { return func(c *claim) { c.onError = handler } }

// A ShardError is the failure of one shard's work.
type ShardError struct {
	Shard *Shard
	Err   error
}

func (e *ShardError) Error() string { return fmt.Sprintf("%s: %v", e.Shard, e.Err) }

// Unwrap returns Err.
func (e *ShardError) Unwrap() error { return e.Err }

// A workPanic wraps nothing, so that it never passes for an outage or a loss.
type workPanic struct{ cause, stack string }

func (p workPanic) Error() string { return p.cause + "\n\n" + p.stack }

func recovering(work func() error) (err error) {
	returned := false
	defer func() {
		if cause := recover(); !returned {
			err = workPanic{fmt.Sprint("panic: ", cause), string(debug.Stack())}
		}
	}()
	err = work()
	returned = true
	return err
}

// A mark is "failing" or "hung", with a reason. The zero mark is none.
type mark struct {
	kind, reason string
	failures     int // makes each failure a change, which is sent
}

// relapses finds the temporary errors that one grant's work keeps returning.
type relapses struct {
	ttl         time.Duration // no grant outlasts an outage of this length
	count       int
	first, last time.Duration // by uptime
}

// add reports whether this one counts as a failure.
func (r *relapses) add(err *Error) bool {
	now := uptime()
	if r.count == 0 || now > r.last+relapseGapMax {
		r.count, r.first = 0, now
	}
	r.count, r.last = r.count+1, now
	return r.count >= relapsesMin && now >= r.first+relapsePatience && (isTemporaryAnswer(err) || now >= r.first+r.ttl)
}

// The trouble of one work. Its goroutine changes it, and any may call current.
type trouble struct {
	latest   atomic.Pointer[mark]
	until    atomic.Int64 // by uptime
	pause    time.Duration
	failures int
}

func (t *trouble) current() mark {
	if latest := t.latest.Load(); latest != nil && uptime() < time.Duration(t.until.Load()) {
		return *latest
	}
	return mark{}
}

func (t *trouble) show(m mark) {
	t.latest.Store(&m)
	t.until.Store(int64(forever))
}

// addFailure sets a mark without an end, so that a blocked handler does not hide it.
func (t *trouble) addFailure(err error) {
	if t.current() == (mark{}) {
		t.pause = 0
	}
	reason := fmt.Sprint(err)
	if panicked, is := err.(workPanic); is {
		reason = panicked.cause // the stack differs each time
	}
	t.failures++
	t.show(mark{"failing", strings.ToValidUTF8(reason[:clamp(len(reason), 0, reasonBytesMax)], ""), t.failures})
}

func (t *trouble) nextPause() time.Duration {
	t.pause = clamp(2*t.pause, failurePauseMin, failurePauseMax)
	pause := t.pause - random(t.pause/4)
	t.until.Store(int64(uptime() + pause + recoveryTime))
	return pause
}

func (w *worker) noteTrouble() {
	select {
	case w.troubled <- struct{}{}:
	default:
	}
}

// sendMarks runs beside the releases, which a mark must not delay. No error here ends the worker.
func (w *worker) sendMarks(ctx context.Context) {
	for review := (<-chan time.Time)(nil); ; {
		select {
		case <-ctx.Done():
			return
		case <-w.troubled:
		case <-review:
		}
		review = nil
		for _, shard := range w.grants() {
			if !shard.Held() {
				continue
			}
			if err := w.sendMark(ctx, shard); err != nil && ctx.Err() == nil {
				w.loop.logf("%v; %s cannot be marked", err, shard)
				sleep(ctx, markRetry)
				w.noteTrouble()
				break
			}
			if review == nil && shard.shown != (mark{}) {
				review = time.After(markReview)
			}
		}
	}
}

// sendMark writes only a change. The write has no number, which would cancel a release under way.
func (w *worker) sendMark(ctx context.Context, shard *Shard) *Error {
	c, due := w.loop.client, shard.trouble.current()
	if due == shard.shown {
		return nil
	}
	fields := arguments{"mark": due.kind, "shard": shard.number, "token": shard.token, "reason": blob(due.reason)}
	if due.kind == "" {
		fields["mark"] = "none"
	}
	r := w.hold.claim.request(http.MethodPut, arguments{"session": w.hold.session.id})
	r.body = jsonBody(fields)
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	err := c.send(ctx, r, nil)
	if err == nil {
		shard.shown = due
	} else if err.Outcome != NotApplied {
		shard.shown = mark{kind: "unknown"}
	}
	return err
}
