package coord

// A session: its writes, loss and closing.

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
)

type session struct {
	client    *Client
	id        LeaseID
	requested time.Duration // the TTL, which the cluster may have raised
	ttl       time.Duration

	number    uint64        // of the last write; only for the current user
	idleSince time.Duration // under the pool's mutex

	renewing    context.Context // ends with the session
	stop        context.CancelFunc
	discarded   chan struct{} // closed when nothing relies on the session any more
	discardOnce sync.Once
	mustExpire  bool          // set before discarded is closed
	finished    chan struct{} // closed when its goroutine has ended
	tried       chan struct{} // closed after the first call to close it in the cluster, or with finished
	revokeErr   *Error        // of that call
	unconfirmed chan struct{} // gets an element when a renewal does not show that the session only waits
	verifying   sync.Mutex    // one read at a time follows the renewals that report a break

	mu         sync.Mutex
	validUntil time.Duration // by uptime
	err        *Error        // why it has ended; never reset
	renewErr   *Error        // of the last renewal
	dismissed  bool          // the cluster has ended it or its lock, so closing it skips no delay
	hold       *hold         // what ends with it; cleared by a release in time
}

// write sends a numbered write. Its number cancels any earlier write that is still under way.
func (s *session) write(ctx context.Context, r *request, result any) *Error {
	s.number++
	r.number = fmt.Sprintf("%d/%d", s.id, s.number)
	err := s.client.send(ctx, r, result)
	if err != nil && err.Code == ErrSessionExpired {
		s.dismiss()
	}
	return err
}

// check returns why the session has ended, or nil. It reads the clock itself, because no timer has
// fired yet when a stopped process continues.
func (s *session) check() *Error {
	_, err := s.remaining()
	return err
}

func (s *session) remaining() (time.Duration, *Error) { return s.remainingAt(uptime()) }

func (s *session) remainingAt(now time.Duration) (time.Duration, *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.validUntil - now
	if left <= 0 && s.err == nil {
		cause := newError(ErrSessionExpired, "session %d was not renewed in time", s.id)
		if s.renewErr != nil {
			cause.Message += ": " + s.renewErr.Message
			if s.renewErr.Code == ErrUnauthenticated {
				cause.Code = ErrUnauthenticated
			}
		}
		s.endLocked(cause)
	}
	return left, s.err
}

// awaitRenewal waits while one is long overdue, as after an outage. Work must not start with a lock
// that is about to be lost.
func (s *session) awaitRenewal(ctx context.Context) *Error {
	for {
		if left, err := s.remaining(); err != nil || left > s.ttl/3 {
			return err
		}
		if !sleep(ctx, backoffMin) {
			return contextError(ctx, nil)
		}
	}
}

// end stops the renewals, and reports the loss to the session's user. The first cause stays.
func (s *session) end(cause *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endLocked(cause)
}

// dismiss is end for a session that the cluster no longer has, as after a kill.
func (s *session) dismiss() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dismissed = true
	s.endLocked(newError(ErrSessionExpired, "session %d has expired or was closed", s.id))
}

func (s *session) endLocked(cause *Error) {
	if s.err != nil {
		return
	}
	s.err = &Error{Code: cause.Code, Outcome: NotApplied, Message: cause.Message, cause: ErrLockLost}
	s.stop()
	if s.hold != nil {
		s.hold.cancel()
	}
}

// discard ends the session, and has its goroutine close it in the cluster.
func (s *session) discard() {
	s.discardOnce.Do(func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		// Closing it would pass on a lock whose holder may be working, or skip a lost lock's delay.
		s.mustExpire = s.hold != nil && (!s.hold.released || (s.hold.claim.delay > 0 && !s.dismissed))
		s.endLocked(newError(ErrSessionExpired, "session %d was closed", s.id))
		close(s.discarded)
	})
}

func (s *session) run(opened time.Duration) {
	c := s.client
	defer func() {
		c.pool.mu.Lock()
		defer c.pool.mu.Unlock()
		if delete(c.pool.open, s); len(c.pool.open) == 0 {
			c.directory.noteNoSessions()
		}
		delete(c.pool.withdrawn, s)
		close(s.finished)
	}()
	deadlines.add(s)
	s.renew(opened)
	c.pool.retire(s, 0)

	if s.awaitDiscard() && !s.mustExpire {
		s.revokeErr = s.revoke()
	}
	close(s.tried)
	// An outage does not count against the TTL, so the session's claim would outlast it.
	for err := s.revokeErr; err != nil && !err.isDenial() && sleep(c.background, repeatPause); {
		err = s.revoke()
	}
}

// Closing the session passes its lock on, also after a break or a kill, so that waits until the holder
// has stopped. Some never release a lost lock: awaitDiscard returns false once the session has expired.
func (s *session) awaitDiscard() bool {
	ticker := time.NewTicker(s.ttl)
	defer ticker.Stop()
	for {
		select {
		case <-s.discarded:
			return true
		case <-s.client.background.Done():
			return false
		case <-ticker.C:
			if err := s.call(http.MethodGet); err != nil && !s.client.mayPass(err) {
				return false
			}
		}
	}
}

func (s *session) revoke() *Error {
	if err := s.call(http.MethodDelete); err != nil && err.Code != ErrLeaseNotFound {
		return err
	}
	return nil
}

func (s *session) call(method string) *Error {
	ctx, cancel := context.WithTimeout(s.client.background, s.client.config.Timeout)
	defer cancel()
	return s.client.send(ctx, &request{method: method, path: fmt.Sprintf("sessions/%d", s.id), timers: claimTimers}, nil)
}
