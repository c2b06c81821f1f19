package coord_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func awaitWaiter(t *testing.T, name string, queued bool) {
	t.Helper()
	eventually(t, "the queue has changed", func() bool {
		return strings.Contains(ask("GET", "locks/"+name), `"waiters":[{`) == queued
	})
}

func TestLock_ExcludesGoroutinesOfOneClient(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	var inside, last atomic.Int64
	var holders sync.WaitGroup
	for i := 0; i < 8; i++ {
		holders.Add(1)
		go func() {
			defer holders.Done()
			for round := 0; round < 4; round++ {
				lock := must(client.Lock(ctx, "exclusive"))
				if token := int64(lock.Token()); inside.Add(1) != 1 || last.Swap(token) >= token {
					t.Error("two holders, or a token that does not grow")
				}
				must(client.Put(lock.Context(), "exclusive", nil, coord.Guard(lock)))
				inside.Add(-1)
				must(0, lock.Release())
			}
		}()
	}
	holders.Wait()
}

func TestTiming_BurstOfLocks_OpensFewSessionsAtATime(t *testing.T) {
	timing(t)
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address})
	var opening atomic.Int32
	proxy.inject("/v1/sessions?", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		opening.Add(1)
		defer opening.Add(-1)
		silence(w, r, forward)
	})
	for i := 0; i < 200; i++ {
		go client.Lock(ctx, "burst")
	}
	eventually(t, "sessions are requested", func() bool { return opening.Load() >= 32 })
	time.Sleep(200 * time.Millisecond)
	equal(t, opening.Load() <= 128, true) // 64, and attempts whose timeout the proxy has not seen yet
}

func TestLock_AfterRelease_IsOver(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	lock := must(client.Lock(ctx, "released"))
	matches(t, lock.Release(), nil)
	next := must(client.Lock(ctx, "released")) // in the same session
	matches(t, lock.Release(), nil)
	matches(t, lock.Err(), coord.ErrLockNotHeld)
	matches(t, lock.Context().Err(), context.Canceled)
	matches(t, failure(client.Put(ctx, "released", nil, coord.Guard(lock))), coord.ErrStaleToken, coord.NotApplied)
	matches(t, next.Err(), nil)
	matches(t, failure(client.Put(ctx, "released", nil, coord.Guard(lock), coord.Guard(next))), coord.ErrInvalidArgument)
}

func TestLock_WhoseWaitEnds_LeavesTheQueue(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	working, stopWorking := context.WithCancel(ctx)
	lock := must(client.Lock(working, "busy"))
	stopWorking()
	equal(t, []any{lock.Context().Err(), lock.Held()}, []any{context.Canceled, true})
	matches(t, failure(client.Lock(ctx, "busy", coord.Wait(0))), coord.ErrLockBusy)
	awaitWaiter(t, "busy", false)
	waiting, cancel := context.WithCancel(ctx)
	result := make(chan error)
	go func() { result <- failure(client.Lock(waiting, "busy")) }()
	awaitWaiter(t, "busy", true)
	cancel()
	matches(t, <-result, context.Canceled)
	awaitWaiter(t, "busy", false)
}

func TestTiming_LimitedWait_EndsAsBusy(t *testing.T) {
	timing(t)
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	must(client.Lock(ctx, "limited"))
	for _, wait := range []time.Duration{50 * time.Millisecond, 2100 * time.Millisecond} {
		began := time.Now()
		matches(t, failure(client.Lock(ctx, "limited", coord.Wait(wait))), coord.ErrLockBusy)
		equal(t, time.Since(began) > wait-5*time.Millisecond, true)
		awaitWaiter(t, "limited", false)
	}
}

func TestLock_WhoseResponsesAreLost_IsGrantedAndReleasedOnce(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address})
	proxy.inject("/v1/locks", inTurn(loseResponse))
	lock := must(client.Lock(ctx, "retried", coord.Wait(0)))
	proxy.inject("/v1/locks", inTurn(loseResponse))
	matches(t, lock.Release(), nil)
}

func TestWaiter_OutlastsTheLossOfItsSession(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	first := must(connect(t, coord.Config{}).Lock(ctx, "standby"))
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: 2 * time.Second, Timeout: time.Second})
	polling := make(chan bool, 100)
	proxy.inject("/v1/locks", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		polling <- true
		forward.ServeHTTP(w, r)
	})
	result := make(chan error)
	go func() { result <- failure(client.Lock(ctx, "standby")) }()
	<-polling
	<-polling
	reopening := make(chan bool, 1000)
	proxy.inject("/v1/sessions", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path == "/v1/sessions" {
			reopening <- true
		}
		refuse(503, "noQuorum")(w, r, forward)
	})
	<-reopening
	time.Sleep(1200 * time.Millisecond) // longer than the client's timeout
	proxy.inject("", nil)
	matches(t, first.Release(), nil)
	matches(t, <-result, nil)
}

func TestDeadline_CountsFromTheSending_OfASlowRenewal(t *testing.T) {
	t.Parallel()
	const ttl = 6 * time.Second
	proxy := startProxy(t, shared)
	lock := must(connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, "slow", coord.TTL(ttl)))
	arrived := make(chan time.Time, 1)
	var renewed atomic.Bool
	proxy.inject("renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if renewed.Swap(true) {
			silence(w, r, forward)
		}
		arrived <- time.Now()
		proxy.inject("", silence)
		time.Sleep(ttl / 12) // the latency, within the attempt's timeout
		forward.ServeHTTP(w, r)
	})
	time.Sleep(time.Until((<-arrived).Add(ttl * 5 / 6)))
	matches(t, lock.Context().Err(), context.Canceled)
	matches(t, lock.Err(), coord.ErrLockLost, coord.ErrSessionExpired)
	proxy.inject("", nil)
	matches(t, lock.Release(), coord.ErrLockLost)
}

func TestBreak_OfOneSharedHolder_IsReportedToThatOne(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: 16 * time.Second})
	lock, other := must(client.Lock(ctx, "broken", coord.Shared())), must(client.Lock(ctx, "broken", coord.Shared()))
	ask("DELETE", fmt.Sprint("locks/broken?break&token=", lock.Token()))
	eventually(t, "the break is reported", func() bool { return !lock.Held() })
	matches(t, lock.Err(), coord.ErrLockLost, coord.ErrLockNotHeld)
	matches(t, other.Release(), nil)
}

func TestRelease_AfterABreakOrAKill_LetsGo_AndKeepsTheDelay(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	for i, delay := range []time.Duration{0, time.Hour, 0, time.Hour} {
		name := fmt.Sprint("letting-go/", i)
		lock := must(client.Lock(ctx, name, coord.Delay(delay)))
		if i < 2 {
			ask("DELETE", fmt.Sprint("locks/", name, "?break&token=", lock.Token()))
		} else {
			ask("DELETE", fmt.Sprint("sessions/", must(client.LockInfo(ctx, name)).Holders[0].Session, "?kill"))
		}
		matches(t, failure(client.Delete(lock.Context(), name)), coord.ErrLockLost)
		isStopping := func() bool { return strings.Contains(ask("GET", "locks/"+name), `"stopping":true`) }
		time.Sleep(200 * time.Millisecond) // for a session that is closed too early
		equal(t, isStopping(), true)
		matches(t, lock.Release(), coord.ErrLockLost)
		eventually(t, "it has let go", func() bool { return !isStopping() })
		equal(t, len(must(client.LockInfo(ctx, name)).Delayed), i%2)
	}
}

func TestServer_SkipsTheWaitAfterABreak_OnlyWithoutADelay(t *testing.T) {
	s := newStage(t)
	for i, delay := range []time.Duration{0, time.Hour} {
		name := fmt.Sprint(i)
		must(s.Lock(ctx, name, coord.Delay(delay)))
		s.BreakLock(name)
		equal(t, len(must(s.LockInfo(ctx, name)).Delayed), i)
	}
}

// The rate limit applies to the look at the lock, but not to renewals.
func TestBreak_ThatCannotBeVerified_StillEndsTheLock(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	lock := must(connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, "unverified", coord.TTL(3*time.Second)))
	proxy.inject("GET /v1/locks", refuse(429, "overloaded"))
	ask("DELETE", fmt.Sprint("locks/unverified?break&token=", lock.Token()))
	eventually(t, "the loss is reported", func() bool { return !lock.Held() })
}

func TestRefusedGuard_EndsTheContextAtOnce(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	lock := must(client.Lock(ctx, "fenced"))
	ask("DELETE", fmt.Sprint("locks/fenced?break&token=", lock.Token()))
	matches(t, failure(client.Delete(ctx, "fenced", coord.Guard(lock))), coord.ErrStaleToken, coord.ErrLockLost)
	matches(t, lock.Context().Err(), context.Canceled)
}

func TestLock_WithPermitsOrSeveralNames(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	must(client.Lock(ctx, "permits", coord.Permits(3), coord.Take(2)))
	must(client.Lock(ctx, "permits", coord.Permits(3)))
	matches(t, failure(client.Lock(ctx, "permits", coord.Permits(3), coord.Wait(0))), coord.ErrLockBusy)
	matches(t, failure(client.Lock(ctx, "permits", coord.Permits(4))), coord.ErrLockModeMismatch)

	both := must(client.LockAll(ctx, []string{"set/b", "set/\xff"}))
	matches(t, failure(client.LockAll(ctx, []string{"set/a", "set/\xff"}, coord.Wait(0))), coord.ErrLockBusy)
	must(client.Put(ctx, "set", nil, coord.Guard(both)))
	matches(t, both.Release(), nil)
	must(client.LockAll(ctx, []string{"set/a", "set/\xff"}, coord.Wait(0)))
}

func TestDelay_FollowsALoss_ButNotARelease(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: 8 * time.Second})
	matches(t, must(client.Lock(ctx, "delayed", coord.Delay(time.Minute))).Release(), nil)
	lock := must(client.Lock(ctx, "delayed", coord.Delay(time.Minute), coord.Wait(0)))
	proxy.inject("renew", refuse(403, "permissionDenied"))
	<-lock.Context().Done()
	matches(t, lock.Release(), coord.ErrLockLost, coord.ErrPermissionDenied)
	eventually(t, "the delay runs", func() bool { return strings.Contains(ask("GET", "locks/delayed"), `"delayed":[{`) })
}

func TestClose_EndsTheContext_AndLeavesTheLockToExpire(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	lock := must(client.Lock(ctx, "closed"))
	client.Close()
	matches(t, lock.Context().Err(), context.Canceled)
	matches(t, lock.Release(), coord.ErrLockLost)
	matches(t, failure(client.Get(ctx, "closed")), coord.ErrCancelled)
	matches(t, failure(connect(t, coord.Config{}).Lock(ctx, "closed", coord.Wait(0))), coord.ErrLockBusy)
}

func TestElection_IsFollowedByAnObserver(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	leadership := must(client.Campaign(ctx, "observed", "first"))
	observer := must(client.Observe(ctx, "observed"))
	equal(t, must(observer.Next()), coord.Leader{Value: "first", Token: leadership.Token()})
	matches(t, leadership.Proclaim(ctx, "\xff"), nil)
	equal(t, must(observer.Next()), coord.Leader{Value: "\xff", Token: leadership.Token()})
	equal(t, must(client.Leader(ctx, "observed")), coord.Leader{Value: "\xff", Token: leadership.Token()})
	must(client.Put(ctx, "observed", nil, coord.Guard(leadership)))
	matches(t, leadership.Release(), nil)
	equal(t, must(observer.Next()), coord.Leader{})
	matches(t, failure(client.Leader(ctx, "observed")), coord.ErrNoLeaderElected)
	matches(t, leadership.Proclaim(ctx, "late"), coord.ErrLockNotHeld)
}
