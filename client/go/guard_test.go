package coord_test

// The guards that holds imply, those that are given, and holds inside holds. With a TTL of an hour,
// a client learns of a break only from a refused guard.

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
	"coord.example/coord.git/client/go/coordtest"
)

// uncancelled keeps only the values of a context, like context.WithoutCancel of Go 1.21.
type uncancelled struct{ context.Context }

func (uncancelled) Deadline() (time.Time, bool) { return time.Time{}, false }
func (uncancelled) Done() <-chan struct{}       { return nil }
func (uncancelled) Err() error                  { return nil }

// A stage is a member of its own, and a client whose last request to keys is recorded.
type stage struct {
	*coordtest.Server
	*coord.Client
	proxy *proxy
	guard atomic.Value
}

const unsent = "unsent"

func newStage(t *testing.T) *stage {
	t.Parallel()
	s := &stage{Server: coordtest.Start(t)}
	s.proxy = startProxy(t, s.Endpoint)
	s.proxy.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path == "/v1/kv/" || r.URL.Path == "/v1/txn" {
			s.guard.Store(r.URL.Query().Get("guard"))
		}
		forward.ServeHTTP(w, r)
	})
	s.Client = connect(t, coord.Config{Endpoints: s.proxy.address, TTL: time.Hour, ErrorLog: quiet})
	return s
}

func (s *stage) put(ctx context.Context, options ...coord.Option) error {
	return failure(s.Put(ctx, "key", []byte("1"), options...))
}

// guardOf returns the guard that a successful put has carried.
func (s *stage) guardOf(ctx context.Context, options ...coord.Option) any {
	must(0, s.put(ctx, options...))
	return s.guard.Load()
}

func (s *stage) breakKnown(t *testing.T, name string, lock *coord.Lock) {
	s.BreakLock(name)
	matches(t, s.put(ctx, coord.Guard(lock)), coord.ErrStaleToken)
}

func guardFor(name string, lock *coord.Lock) any {
	return fmt.Sprintf("lock:%s:%d", name, lock.Token())
}

// A holder runs the work once inside a hold, and returns when that is released. The work gets the
// function that breaks the hold.
type holder func(ctx context.Context, s *stage, name string, work func(ctx context.Context, breakIt func()))

var holders = map[string]holder{
	"Lock": func(ctx context.Context, s *stage, name string, work func(context.Context, func())) {
		lock := must(s.LockAll(ctx, []string{name, name + "2"}))
		defer lock.Release()
		work(lock.Context(), func() { s.BreakLock(name) })
	},
	"Campaign": func(ctx context.Context, s *stage, name string, work func(context.Context, func())) {
		leadership := must(s.Campaign(ctx, name, ""))
		defer leadership.Release()
		work(leadership.Context(), func() { s.BreakElection(name) })
	},
	"RunOnce": func(ctx context.Context, s *stage, name string, work func(context.Context, func())) {
		s.RunOnce(ctx, name, func(ctx context.Context, _ *coord.Run) error {
			work(ctx, func() { s.BreakLock(name) })
			return nil
		}, coord.RunID("a"), coord.MaxTime(time.Hour))
	},
	"Lead": func(ctx context.Context, s *stage, name string, work func(context.Context, func())) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		s.Lead(ctx, name, "", func(ctx context.Context, _ *coord.Leadership) error {
			defer stop()
			work(ctx, func() { s.BreakElection(name) })
			return nil
		})
	},
	"Join": func(ctx context.Context, s *stage, name string, work func(context.Context, func())) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		s.Join(ctx, name, "", 1, func(ctx context.Context, _ *coord.Shard) error {
			defer stop()
			work(ctx, func() { s.BreakShard(name, 0) })
			return nil
		})
	},
}

func TestHold_GuardsItsWrites_UntilItsRelease(t *testing.T) {
	for name, hold := range holders {
		hold := hold
		t.Run(name, func(t *testing.T) {
			s := newStage(t)
			var outliving context.Context
			hold(ctx, s, "kept", func(working context.Context, _ func()) {
				outliving = uncancelled{working}
				equal(t, s.guardOf(working) != "", true)
			})
			equal(t, s.guardOf(outliving), "")

			hold(ctx, s, "lost", func(working context.Context, breakIt func()) {
				outliving = uncancelled{working}
				breakIt()
				matches(t, s.put(outliving), coord.ErrStaleToken, coord.ErrLockLost, coord.NotApplied)
				matches(t, working.Err(), context.Canceled)
				s.guard.Store(unsent)
				matches(t, s.put(working), coord.ErrLockLost, context.Canceled, coord.NotApplied)
				matches(t, s.put(outliving), coord.ErrStaleToken, coord.ErrLockLost, coord.NotApplied) // as in a defer
				equal(t, s.guard.Load(), unsent)
				equal(t, s.guardOf(context.Background()), "")
			})
			equal(t, s.guardOf(outliving), "")
		})
	}
}

// holdBack returns when the write, which runs in the background, has reached the proxy.
func (s *stage) holdBack(t *testing.T, working context.Context, until <-chan struct{}) <-chan error {
	arrived, result := make(chan struct{}, 16), make(chan error, 1)
	s.proxy.inject("PUT /v1/kv/", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		arrived <- struct{}{}
		<-until
		forward.ServeHTTP(w, r)
	})
	go func() { result <- s.put(working) }()
	receive(t, arrived)
	return result
}

func TestRelease_WaitsForTheWritesInFlight(t *testing.T) {
	for name, hold := range holders {
		hold, endsTheContext := hold, name == "Lead" || name == "Join" // to end their loops
		t.Run(name, func(t *testing.T) {
			s, until := newStage(t), make(chan struct{})
			var result <-chan error
			hold(ctx, s, "a", func(working context.Context, _ func()) {
				if endsTheContext {
					working = uncancelled{working}
				}
				result = s.holdBack(t, working, until)
				time.AfterFunc(300*time.Millisecond, func() { close(until) })
			})
			matches(t, receive(t, result), nil)
		})
	}
}

func TestRelease_AdmitsNoFurtherWrite_AndStopsWaitingAtALoss(t *testing.T) {
	s, until := newStage(t), make(chan struct{})
	lock := must(s.Lock(ctx, "a"))
	first := s.holdBack(t, uncancelled{lock.Context()}, until)
	released, late := make(chan error, 1), make(chan error, 1)
	go func() { released <- lock.Release() }()
	time.Sleep(300 * time.Millisecond) // nothing shows that it waits
	go func() { late <- failure(s.Delete(lock.Context(), "other")) }()
	time.Sleep(300 * time.Millisecond)
	equal(t, len(released)+len(late), 0)

	s.BreakLock("a")
	matches(t, failure(s.Delete(ctx, "other", coord.Guard(lock))), coord.ErrStaleToken)
	matches(t, receive(t, released), coord.ErrLockLost)
	matches(t, receive(t, late), context.Canceled, coord.NotApplied)
	close(until)
	matches(t, receive(t, first), coord.ErrStaleToken)
}

func TestUnguardedHold_LeavesTheOuterGuard(t *testing.T) {
	s := newStage(t)
	outer := must(s.Lock(ctx, "outer"))
	inner := must(s.Lock(outer.Context(), "inner", coord.Unguarded()))
	equal(t, s.guardOf(inner.Context()), guardFor("outer", outer))
	matches(t, s.Join(inner.Context(), "group", "", 1, func(working context.Context, _ *coord.Shard) error {
		equal(t, s.guardOf(working), guardFor("outer", outer))
		return errWork
	}, coord.Unguarded()), errWork)
}

func TestImpliedGuard_CoversWritesToKeys_AndNothingElse(t *testing.T) {
	s := newStage(t)
	lock := must(s.Lock(ctx, "a"))
	lease := must(s.Lease(lock.Context(), time.Hour))
	working := uncancelled{lease.Context()}
	read, put := []coord.Op{coord.OpGet(coord.Key("key"))}, []coord.Op{coord.OpPut("key", nil)}
	txn := func(txn coord.Txn) func() error { return func() error { return failure(s.Txn(working, txn)) } }
	writes := []func() error{
		func() error { return s.put(working, coord.WithLease(lease.ID())) },
		func() error { return failure(s.Increment(working, "n", 1)) },
		func() error { return failure(s.Delete(working, "key")) },
		func() error { return failure(s.DeleteRange(working, coord.Prefix("k"))) },
		txn(coord.Txn{Then: put}),
		txn(coord.Txn{Then: read, Else: []coord.Op{coord.OpDelete(coord.Key("key"))}}),
		txn(coord.Txn{Then: []coord.Op{coord.OpTxn(coord.Txn{Then: []coord.Op{coord.OpSequential("s", nil)}})}}),
	}
	for _, write := range writes {
		s.guard.Store(unsent)
		matches(t, write(), nil)
		equal(t, s.guard.Load(), guardFor("a", lock))
	}
	other := connect(t, coord.Config{Endpoints: s.Endpoint})
	s.breakKnown(t, "a", lock)
	matches(t, txn(coord.Txn{Then: read, Else: []coord.Op{coord.OpTxn(coord.Txn{Then: read})}})(), nil)
	matches(t, failure(s.Get(working, "n")), nil)
	matches(t, failure(other.Put(working, "key", nil)), nil)
	id := must(s.GrantLease(working, time.Hour))
	matches(t, failure(s.RenewLease(working, id)), nil)
	matches(t, s.RevokeLease(working, id), nil)
}

func TestImpliedGuard_IsThatOfTheInnermostExclusiveHold_OfTheSameClient(t *testing.T) {
	s := newStage(t)
	shared := must(s.Lock(ctx, "shared", coord.Shared()))
	equal(t, s.guardOf(shared.Context()), "")
	outer := must(s.Lock(shared.Context(), "outer"))
	permit := must(s.Lock(outer.Context(), "permit", coord.Permits(2)))
	foreign := must(connect(t, coord.Config{Endpoints: s.Endpoint}).Lock(permit.Context(), "foreign"))
	equal(t, s.guardOf(foreign.Context()), guardFor("outer", outer))
	inner := must(s.Lock(foreign.Context(), "inner", coord.Permits(1)))
	working := uncancelled{inner.Context()}
	equal(t, s.guardOf(working), guardFor("inner", inner))
	equal(t, s.guardOf(outer.Context()), guardFor("outer", outer))
	equal(t, s.guardOf(working, coord.Guard(shared)), guardFor("shared", shared))

	s.breakKnown(t, "inner", inner)
	equal(t, s.guardOf(working, coord.Guard(outer)), guardFor("outer", outer))
	matches(t, inner.Release(), coord.ErrLockLost)
	s.breakKnown(t, "permit", permit)
	equal(t, s.guardOf(working), guardFor("outer", outer))
}

func TestLastSave_AtAHandOver_Applies_WithItsGuard(t *testing.T) {
	s := newStage(t)
	first, _, _ := join(t, s.Client, "first", 2)
	moving, staying := receive(t, first), receive(t, first)
	second, _, _ := join(t, s.Client, "second", 2)
	eventually(t, "one is wanted back", func() bool { moving, staying = staying, moving; return moving.ctx.Err() != nil })
	matches(t, s.put(moving.ctx), context.Canceled, coord.NotApplied)
	equal(t, s.guardOf(uncancelled{moving.ctx}), s.guardOf(ctx, coord.Guard(moving)))
	close(moving.finish)
	close(receive(t, second).finish)
	close(staying.finish)
	equal(t, s.guardOf(uncancelled{moving.ctx}), "")

	running, stop := context.WithCancel(ctx)
	defer stop()
	matches(t, s.Lead(running, "a", "", func(working context.Context, leadership *coord.Leadership) error {
		stop()
		<-working.Done()
		equal(t, s.guardOf(uncancelled{working}), s.guardOf(ctx, coord.Guard(leadership)))
		return nil
	}), context.Canceled)
}

func TestErrorHandler_CanWrite(t *testing.T) {
	s := newStage(t)
	running, stop := context.WithCancel(ctx)
	defer stop()
	var failed context.Context
	matches(t, s.Lead(running, "a", "", func(working context.Context, _ *coord.Leadership) error {
		failed = working
		return errWork
	}, coord.OnError(func(error) {
		defer stop()
		equal(t, []any{s.guardOf(running), s.guardOf(uncancelled{failed})}, []any{"", ""})
	})), context.Canceled)

	running, stop = context.WithCancel(ctx)
	defer stop()
	matches(t, s.Join(running, "a", "", 1, func(context.Context, *coord.Shard) error { return errWork }, coord.OnError(func(error) {
		defer stop()
		s.BreakShard("a", 0)
		equal(t, s.guardOf(running), "")
	})), context.Canceled)
}

func TestGuard_ThatWouldHaveNoEffect_IsRefusedUnsent(t *testing.T) {
	s := newStage(t)
	lock := must(s.Lock(ctx, "a"))
	guard := coord.Guard(lock)
	inTxn := func(op coord.Op) error { return failure(s.Txn(ctx, coord.Txn{Else: []coord.Op{op}})) }
	s.guard.Store(unsent)
	refusals := []error{
		s.put(ctx, guard, guard), failure(s.Increment(ctx, "n", 1, guard, guard)),
		inTxn(coord.OpPut("key", nil, guard)), inTxn(coord.OpGet(coord.All(), guard)),
		inTxn(coord.OpTxn(coord.Txn{Then: []coord.Op{coord.OpIncrement("n", 1, guard)}})),
		failure(s.Get(ctx, "key", guard)), failure(s.List(ctx, coord.All(), guard)),
		failure(s.Count(ctx, coord.All(), guard)), failure(s.Watch(ctx, coord.All(), guard)),
	}
	for _, empty := range []coord.Option{{}, coord.Guard(nil), coord.Guard((*coord.Lock)(nil)), coord.Guard((*coord.Shard)(nil)),
		coord.Guard(coord.LockToken("", 1)), coord.Guard(coord.ElectionToken("a", 0)), coord.Guard(coord.ShardToken("", 0, 1))} {
		refusals = append(refusals, s.put(lock.Context(), empty), failure(s.Increment(ctx, "n", 1, empty)),
			inTxn(coord.OpPut("key", nil, empty)))
	}
	for _, err := range refusals {
		matches(t, err, coord.ErrInvalidArgument, coord.NotApplied)
	}
	equal(t, s.guard.Load(), unsent)
}

func TestOuterLoss_ShowsInTheInnerHold_WhichIsStillReleased(t *testing.T) {
	s := newStage(t)
	outer := must(s.Lock(ctx, "outer"))
	inner, independent := must(s.Lock(outer.Context(), "inner")), must(s.Lock(uncancelled{outer.Context()}, "independent"))
	matches(t, s.Join(outer.Context(), "group", "", 1, func(_ context.Context, shard *coord.Shard) error {
		s.breakKnown(t, "outer", outer)
		matches(t, shard.Err(), coord.ErrLockLost)
		return nil
	}), coord.ErrLockLost)
	equal(t, []bool{inner.Held(), independent.Held()}, []bool{false, true})
	matches(t, inner.Err(), coord.ErrLockLost)
	matches(t, inner.Release(), nil)
	equal(t, must(s.LockInfo(ctx, "inner")), coord.LockInfo{})
}

func TestOuterLoss_ReachesTheWork_ThroughAnyNesting(t *testing.T) {
	for outerName, outer := range holders {
		outer := outer
		t.Run(outerName, func(t *testing.T) {
			s := newStage(t)
			for name, inner := range holders {
				outer(ctx, s, "outer"+name, func(around context.Context, breakOuter func()) {
					inner(around, s, "inner"+name, func(working context.Context, _ func()) {
						breakOuter()
						matches(t, s.put(around), coord.ErrLockLost)
						receive(t, working.Done())
						s.guard.Store(unsent)
						matches(t, s.put(working), coord.ErrLockLost)
						matches(t, s.put(uncancelled{working}), coord.ErrLockLost, coord.NotApplied)
						equal(t, s.guard.Load(), unsent)
					})
					matches(t, failure(s.Lock(around, "later")), coord.ErrLockLost)
				})
			}
		})
	}
}

// loops run the work until it has returned nil.
var loops = map[string]func(*stage, func(ctx context.Context, breakIt func()) error) error{
	"Lead": func(s *stage, work func(context.Context, func()) error) error {
		return s.Lead(ctx, "loop", "", func(ctx context.Context, _ *coord.Leadership) error {
			return work(ctx, func() { s.BreakElection("loop") })
		})
	},
	"Join": func(s *stage, work func(context.Context, func()) error) error {
		running, stop := context.WithCancel(ctx)
		defer stop()
		err := s.Join(running, "loop", "", 1, func(ctx context.Context, _ *coord.Shard) error {
			err := work(ctx, func() { s.BreakShard("loop", 0) })
			if err == nil {
				stop()
			}
			return err
		})
		if running.Err() != nil {
			return nil
		}
		return err
	},
}

func TestLoop_WhoseWorkLosesAnInnerLock(t *testing.T) {
	for name, loop := range loops {
		loop := loop
		// The work returns what lose returns at its first call, and nil at its second.
		run := func(s *stage, lose func(inner *coord.Lock, breakOuter func()) error) error {
			var calls atomic.Int32
			return loop(s, func(working context.Context, breakOuter func()) error {
				inner := must(s.Lock(working, "inner"))
				defer inner.Release()
				if calls.Add(1) > 1 {
					return nil
				}
				return lose(inner, breakOuter)
			})
		}
		t.Run(name+" with its own, continues", func(t *testing.T) {
			s := newStage(t)
			matches(t, run(s, func(inner *coord.Lock, breakOuter func()) error {
				s.breakKnown(t, "inner", inner)
				breakOuter()
				return inner.Context().Err()
			}), nil)
		})
		t.Run(name+" to a break, fails", func(t *testing.T) {
			s := newStage(t)
			matches(t, run(s, func(inner *coord.Lock, _ func()) error {
				s.BreakLock("inner")
				return s.put(inner.Context())
			}), coord.ErrStaleToken)
		})
		t.Run(name+" with that session, continues", func(t *testing.T) {
			s := newStage(t)
			matches(t, run(s, func(inner *coord.Lock, _ func()) error {
				short := must(s.Lock(inner.Context(), "short", coord.TTL(12*time.Second)))
				defer short.Release()
				must(0, s.RevokeLease(ctx, must(s.LockInfo(ctx, "short")).Holders[0].Session))
				receive(t, short.Context().Done())
				err := s.put(short.Context())
				matches(t, err, coord.ErrLockLost)
				return err
			}), nil)
		})
	}
}
