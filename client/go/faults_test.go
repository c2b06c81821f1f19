package coord_test

// The rules of the contract that a proxy in front of one member can show.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func forwardIt(w http.ResponseWriter, r *http.Request, forward http.Handler) { forward.ServeHTTP(w, r) }

func errorPage(status int) fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { http.Error(w, "<html>", status) }
}

func counted(count *atomic.Int32, inner fault) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		count.Add(1)
		inner(w, r, forward)
	}
}

func TestRetry_NeedsNoTwoSuccessesInARow(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	var requests atomic.Int32
	proxy.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		w.Header().Set("Connection", "close")
		[]fault{forwardIt, errorPage(500)}[requests.Add(1)%2](w, r, forward)
	})
	lock, err := connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, "balanced")
	matches(t, err, nil)
	matches(t, lock.Release(), nil)
}

func TestDistantMember_ReplacesANearOneWithoutAQuorum(t *testing.T) {
	t.Parallel()
	near, far := startProxy(t, shared), startProxy(t, shared)
	near.inject("/v1/kv", refuse(503, "noQuorum"))
	far.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		time.Sleep(600 * time.Millisecond)
		forward.ServeHTTP(w, r)
	})
	matches(t, failure(connect(t, coord.Config{Endpoints: near.address + "," + far.address}).Get(ctx, "far")), coord.ErrNotFound)
}

func TestHolder_KeepsRenewing_ThroughAnyFailure(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	lock := must(connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, "stubborn", coord.TTL(16*time.Second)))
	var renewed atomic.Int32
	proxy.inject("renew", inTurn(errorPage(403), refuse(401, "unauthenticated"), refuse(500, "internal"), counted(&renewed, forwardIt)))
	eventually(t, "a renewal passes", func() bool { return renewed.Load() > 0 || !lock.Held() })
	matches(t, lock.Release(), nil)
}

func TestWaiter_OutlastsAnOutageInItsFirstRequest_AndThenOnlyReads(t *testing.T) {
	slow(t)
	t.Parallel()
	first := must(connect(t, coord.Config{TTL: time.Hour}).Lock(ctx, "patient"))
	proxy := startProxy(t, shared)
	proxy.inject("/v1/locks", loseResponse)
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: time.Hour, Timeout: time.Second})
	eventually(t, "it has a session", func() bool { return failure(client.Put(ctx, "patient", nil)) == nil })
	result := make(chan error, 1)
	go func() { result <- failure(client.Lock(ctx, "patient")) }()
	awaitWaiter(t, "patient", true)
	time.Sleep(1200 * time.Millisecond) // longer than the client's timeout
	// On a busy machine a poll may time out, and a write rightly follows it.
	var readsInARow atomic.Int32
	proxy.inject("/v1/locks", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Method == http.MethodGet {
			readsInARow.Add(1)
		} else {
			readsInARow.Store(0)
		}
		forward.ServeHTTP(w, r)
	})
	eventually(t, "it polls twice without a write", func() bool { return readsInARow.Load() > 1 || len(result) > 0 })
	matches(t, first.Release(), nil)
	matches(t, <-result, nil)
}

func TestWaiter_PollsRarely_AndFindsAGrantThatItsPollHasMissed(t *testing.T) {
	slow(t)
	t.Parallel()
	first := must(connect(t, coord.Config{TTL: time.Hour}).Lock(ctx, "quiet"))
	proxy := startProxy(t, shared)
	var long atomic.Int32
	proxy.inject("wait=50000ms", counted(&long, silence))
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: 6 * time.Second})
	result := make(chan error, 1)
	go func() { result <- failure(client.Lock(ctx, "quiet")) }()
	eventually(t, "a poll is long", func() bool { return long.Load() > 0 })
	matches(t, first.Release(), nil)
	eventually(t, "it has the lock", func() bool { return len(result) > 0 })
	matches(t, <-result, nil)
}

func TestManySessions_ShareRenewals_AndKeepTheirOwnOutcomes(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: 24 * time.Second})
	for i := 0; i < 16; i++ {
		must(client.Lease(ctx, time.Hour))
	}
	kept, broken := must(client.Lock(ctx, "crowd/kept")), must(client.Lock(ctx, "crowd/broken"))
	var alone atomic.Int32
	proxy.inject("since=", counted(&alone, forwardIt))
	revoked := must(client.Lease(ctx, 24*time.Second))
	ask("DELETE", fmt.Sprint("locks/crowd/broken?break&token=", broken.Token()))
	ask("DELETE", fmt.Sprint("sessions/", revoked.ID()))
	eventually(t, "the losses are reported", func() bool { return !broken.Held() && !revoked.Held() })
	matches(t, broken.Err(), coord.ErrLockNotHeld)
	equal(t, []any{kept.Held(), alone.Load()}, []any{true, int32(0)})

	proxy.inject("/v1/renew", refuse(404, "unknownRoute")) // as a proxy might
	ask("DELETE", fmt.Sprint("locks/crowd/kept?break&token=", kept.Token()))
	eventually(t, "the break is reported", func() bool { return !kept.Held() })
	matches(t, kept.Err(), coord.ErrLockNotHeld)
}

func TestManySessions_RenewAlone_IfAProxyRefusesTheSharedRoute(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	var refused atomic.Int32
	proxy.inject("/v1/renew", counted(&refused, errorPage(503)))
	client := connect(t, coord.Config{Endpoints: proxy.address})
	for i := 0; i < 16; i++ {
		must(client.Lease(ctx, time.Hour))
	}
	lock := must(client.Lock(ctx, "filtered", coord.TTL(16*time.Second)))
	ask("DELETE", fmt.Sprint("locks/filtered?break&token=", lock.Token())) // which only a renewal shows
	receive(t, lock.Context().Done())
	matches(t, lock.Err(), coord.ErrLockNotHeld)
	equal(t, refused.Load() > 0, true)
}

func TestSharedRenewal_IsTooSmallToBeQueued(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	var sent, large atomic.Int64
	proxy.inject("/v1/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.ContentLength > 1024 {
			large.Add(1)
		}
		sent.Add(r.ContentLength)
		forward.ServeHTTP(w, r)
	})
	client := connect(t, coord.Config{Endpoints: proxy.address})
	for i := 0; i < 128; i++ {
		go client.Lease(ctx, 12*time.Second) // together, so that they are due together
	}
	eventually(t, "most are renewed", func() bool { return sent.Load() > 2048 })
	equal(t, large.Load(), int64(0))
}

func TestWait_AtAHungMember_KeepsItsLimit(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	proxy.inject("/v1/locks", silence)
	began := time.Now()
	_, err := connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, "hung", coord.Wait(time.Second))
	matches(t, err, context.DeadlineExceeded)
	equal(t, time.Since(began) < 15*time.Second, true) // the client's timeout is 20 s
}

func TestRelease_InAnOutage_ArrivesAfterIt_AndStartsNoDelay(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: time.Hour, Timeout: time.Second})
	eventually(t, "it has a session", func() bool { return failure(client.Put(ctx, "abandoned", nil)) == nil })
	lock := must(client.Lock(ctx, "abandoned", coord.Delay(time.Hour)))
	proxy.inject("", errorPage(502))
	equal(t, lock.Release() != nil, true)
	time.Sleep(1200 * time.Millisecond) // longer than the client's timeout
	proxy.inject("", nil)
	matches(t, failure(client.Lock(ctx, "abandoned", coord.Wait(20*time.Second))), nil)
}

func TestCall_WhoseContextEnds_TellsALossFromARelease(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	outer, released := must(client.Lock(ctx, "outer")), must(client.Lock(ctx, "orderly"))
	inner := must(client.Lock(outer.Context(), "inner"))
	ask("DELETE", fmt.Sprint("locks/outer?break&token=", outer.Token()))
	client.Put(ctx, "outer", nil, coord.Guard(outer))
	matches(t, failure(client.Get(inner.Context(), "a")), coord.ErrLockLost, context.Canceled)
	matches(t, released.Release(), nil)
	equal(t, errors.Is(failure(client.Get(released.Context(), "a")), coord.ErrLockLost), false)
}

func TestDelay_WithoutAUnit_IsRefused(t *testing.T) {
	matches(t, failure(connect(t, coord.Config{}).Lock(ctx, "unitless", coord.Delay(30))), coord.ErrInvalidArgument)
}

func TestInterimResponse_OfAProxy_IsNotTheStartOfTheResponse(t *testing.T) {
	t.Parallel()
	for name, pause := range map[string]time.Duration{"prompt": 0, "slow": 3 * time.Second} {
		pause := pause
		t.Run(name, func(t *testing.T) {
			if t.Parallel(); pause > 0 {
				slow(t)
			}
			proxy := startProxy(t, shared)
			proxy.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
				w.WriteHeader(http.StatusProcessing)
				w.WriteHeader(http.StatusEarlyHints)
				if r.URL.Path == "/v1/members" {
					time.Sleep(pause)
				}
				forward.ServeHTTP(w, r)
			})
			client := connect(t, coord.Config{Endpoints: proxy.address})
			matches(t, failure(client.Put(ctx, t.Name(), make([]byte, 1<<20))), nil)
		})
	}
}
