package coord_test

// The holder's protocol: slow renewals, rivals and breaks.

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

// at applies the fault to the requests whose "METHOD PATH" contains the pattern.
func at(pattern string, chosen fault) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if strings.Contains(r.Method+" "+r.URL.Path, pattern) {
			chosen(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}
}

// late delays the response.
func late(delay time.Duration) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, r)
		time.Sleep(delay)
		for name, values := range response.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(response.Code)
		w.Write(response.Body.Bytes())
	}
}

func (f *facade) suffer(chosen fault) {
	for _, member := range f.members {
		member.suffer(chosen)
	}
}

func TestTiming_SlowRenewals_KeepTheLock_WithTwiceTheRequests_AndNoHandshake(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 10*time.Second).Lock(ctx, t.Name()))
	var sent atomic.Int32
	f.suffer(at("/renew", counted(&sent, late(4*time.Second))))
	time.Sleep(10 * 1750 * time.Millisecond)
	// A renewal dials if it finds a spare connection in use for a probe.
	if !lock.Held() || sent.Load() > 20 || f.opened() > 4 {
		t.Fatal(lock.Err(), sent.Load(), f.opened())
	}
}

func TestTiming_SilentRenewal_GetsARival_WhoseMemberIsKept(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 10*time.Second).Lock(ctx, t.Name()))
	var silent atomic.Int32
	f.members[0].suffer(at("/renew", counted(&silent, silence)))
	eventually(t, "a renewal is silent", func() bool { return silent.Load() > 0 })
	time.Sleep(1400 * time.Millisecond)
	equal(t, f.renewals(), 1)
	eventually(t, "it renews twice more", func() bool { return f.renewals() > 2 })
	equal(t, []any{lock.Held(), silent.Load(), f.members[1].renewals.Load() * f.members[2].renewals.Load()}, []any{true, int32(1), int32(0)})
}

func TestTiming_RenewalsBehindABalancer_OutlastFourSilences(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, startFacade(t, 3).members[0].address)
	lock := must(connect(t, coord.Config{Endpoints: p.address}).Lock(ctx, t.Name(), coord.TTL(16*time.Second)))
	var passed atomic.Int32
	p.inject("/renew", inTurn(silence, silence, silence, silence, counted(&passed, forwardIt)))
	eventually(t, "a renewal passes", func() bool { return passed.Load() > 0 || !lock.Held() })
	matches(t, lock.Err(), nil)
}

func TestTiming_SlowRival_Counts_ThoughFurtherRivalsHaveStarted(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 10*time.Second).Lock(ctx, t.Name()))
	f.suffer(at("/renew", inTurn(silence, late(4*time.Second), silence, silence, silence, silence, silence, silence)))
	time.Sleep(9500 * time.Millisecond)
	matches(t, lock.Err(), nil)
}

func TestBreak_AtAMemberThatLags_IsReadAtAnother(t *testing.T) {
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 16*time.Second).Lock(ctx, "lags/one"))
	f.members[0].suffer(at("GET /v1/locks", silence))
	ask("DELETE", fmt.Sprint("locks/lags/one?break&token=", lock.Token()))
	receive(t, lock.Context().Done())
	matches(t, lock.Err(), coord.ErrLockNotHeld)
}

func TestBreak_WhileAllMembersLag_IsRenewedUntilTheDeadline(t *testing.T) {
	slow(t)
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 10*time.Second).Lock(ctx, "lags/all"))
	f.suffer(at("GET /v1/locks", silence))
	ask("DELETE", fmt.Sprint("locks/lags/all?break&token=", lock.Token()))
	receive(t, lock.Context().Done())
	matches(t, lock.Err(), coord.ErrSessionExpired)
	equal(t, f.renewals() > 1, true)
}

func TestTiming_SessionLeftOutOfABatch_RenewsAloneAtOnce(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: p.address})
	for i := 0; i < 16; i++ {
		must(client.Lease(ctx, time.Hour))
	}
	lock := must(client.Lock(ctx, t.Name(), coord.TTL(10*time.Second)))
	var batches, alone atomic.Int32
	p.inject("/renew", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.URL.Path != "/v1/renew" {
			counted(&alone, late(3*time.Second))(w, r, forward)
			return
		}
		w.Header().Set("Coord-Cluster", r.Header.Get("Coord-Cluster"))
		fmt.Fprint(w, `{"renewed":[]}`)
		batches.Add(1)
	})
	eventually(t, "it is left out", func() bool { return batches.Load() > 0 })
	time.Sleep(500 * time.Millisecond)
	equal(t, alone.Load(), 1)
	time.Sleep(2 * time.Second)
	equal(t, []any{batches.Load(), alone.Load() > 1}, []any{int32(1), true}) // its rivals go alone too
	time.Sleep(12 * time.Second)
	equal(t, []any{lock.Held(), batches.Load() > 1}, []any{true, true})
}

func TestTiming_SharedRenewal_GetsASharedRival(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	client := f.connect(t, time.Minute)
	var leases []*coord.Lease
	for len(leases) < 40 {
		leases = append(leases, must(client.Lease(ctx, 6*time.Second)))
	}
	var alone atomic.Int32
	f.suffer(at("/v1/sessions/", counted(&alone, forwardIt)))
	f.members[0].suffer(silence)
	time.Sleep(6 * time.Second)
	for _, lease := range leases {
		matches(t, lease.Err(), nil)
	}
	equal(t, alone.Load(), 0)
}

func TestRenewal_OnADeadConnection_ReturnsToItsMember_IfTheOthersFail(t *testing.T) {
	slow(t)
	t.Parallel()
	f := startFacade(t, 3)
	lock := must(f.connect(t, 16*time.Second).Lock(ctx, t.Name()))
	f.suffer(at("/renew", refuse(503, "noQuorum")))
	f.members[0].suffer(at("/renew", inTurn(silence)))
	eventually(t, "it is renewed", func() bool { return f.renewals() > 0 || !lock.Held() })
	matches(t, lock.Err(), nil)
}

func TestTiming_Revoke_DoesNotWaitForASharedRival(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: p.address})
	var leases []*coord.Lease
	for len(leases) < 24 {
		leases = append(leases, must(client.Lease(ctx, 40*time.Second)))
	}
	var silent atomic.Int32
	p.inject("/renew", counted(&silent, silence))
	eventually(t, "a renewal is silent", func() bool { return silent.Load() > 0 })
	time.Sleep(4 * time.Second) // its rival is due after 3.6 s, and may connect after 7.1 s
	began := time.Now()
	matches(t, leases[12].Revoke(), nil)
	if took := time.Since(began); took > 1500*time.Millisecond {
		t.Fatal(took)
	}
}
