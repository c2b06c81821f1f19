package coord

import (
	"context"
	"fmt"
	"sync/atomic"
)

// A Shard is one grant of a shard to a worker. It is held, lost and fenced like a Lock.
type Shard struct {
	number int
	token  uint64
	worker *hold

	ctx   context.Context // of the work
	stop  context.CancelFunc
	done  chan struct{}         // closed when its work, and that of earlier grants, has ended
	ended atomic.Pointer[Error] // why it is no longer held; set once
	gate  writeGate
	over  atomic.Bool // it was released, or would have been without its loss

	trouble trouble
	shown   mark // what the cluster has; only for sendMarks
}

// Number returns the shard's number, from 0.
func (s *Shard) Number() int { return s.number }

// Token returns the fencing token, which grows with every grant of this shard.
func (s *Shard) Token() uint64 { return s.token }

// Held reports whether Err is nil. A shard that is wanted back is held until its work returns.
func (s *Shard) Held() bool { return s.Err() == nil }

// Err is nil until the loss or the release. After a loss, it matches ErrLockLost. It also reports
// the loss of an outer hold that has ended the work's context.
func (s *Shard) Err() error { return orOuterLoss(s.ctx, s.ownErr()) }

func (s *Shard) ownErr() error {
	if err := s.ended.Load(); err != nil {
		return err
	}
	return asError(s.worker.session.check())
}

func (s *Shard) String() string { return fmt.Sprintf("shard %d of %s", s.number, s.worker.claim) }

func (s *Shard) guard() string { return ShardToken(s.worker.claim.names[0], s.number, s.token).guard() }

func (s *Shard) implies() (guard Guardian, lasts bool) {
	if !s.worker.claim.unguarded {
		guard = s
	}
	return guard, !s.over.Load()
}

func (s *Shard) writes() *writeGate { return &s.gate }

func (s *Shard) verify(ctx context.Context) *Error { return s.worker.verify(ctx) }

func (s *Shard) broken() {
	if s.ownErr() == nil {
		loss := newError(ErrLockNotHeld, "%s was broken, or its session has ended", s)
		loss.cause = ErrLockLost
		s.ended.CompareAndSwap(nil, loss)
	}
	s.stop()
}

// giveUp reports whether to send a release. The next owner of a broken shard waits for one too.
func (s *Shard) giveUp() bool {
	if s.ownErr() == nil {
		s.gate.close(s.worker.session, s.stop)
	}
	s.over.Store(true)
	if s.worker.session.check() != nil {
		return false
	}
	s.ended.CompareAndSwap(nil, newError(ErrLockNotHeld, "%s was released", s))
	return true
}
