package coord_test

// When a rival gets a new connection.

import (
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

// connectMany returns a client with that many idle connections, or a few more.
func connectMany(t *testing.T, p *proxy, count int) *coord.Client {
	client := connect(t, coord.Config{Endpoints: p.address})
	p.inject("/v1/kv/", late(500*time.Millisecond))
	equal(t, burst(client, count, 20*time.Second), count)
	return client
}

func TestTiming_Holder_WithManyDeadConnections_OpensANewOne(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, shared)
	lock := must(connectMany(t, p, 20).Lock(ctx, t.Name(), coord.TTL(10*time.Second)))
	p.dropConnections()
	time.Sleep(9 * time.Second)
	matches(t, lock.Err(), nil)
}

func TestTiming_Call_WithManyDeadConnections_SendsItsFirstRivalOnANewOne(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, shared)
	client := connectMany(t, p, 20)
	p.dropConnections()
	equal(t, burst(client, 1, 2500*time.Millisecond), 1)
}

func TestTiming_ShortWait_OnDeadConnections_GetsAFreeLock(t *testing.T) {
	timing(t)
	t.Parallel()
	for name, count := range map[string]int{"one": 1, "many": 20} {
		count := count
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startProxy(t, shared)
			client := connectMany(t, p, count)
			p.dropConnections()
			matches(t, failure(client.Lock(ctx, t.Name(), coord.Wait(time.Second))), nil)
		})
	}
}

func TestTiming_Call_TiedByABalancerToACutOffMember_OpensAnotherConnection(t *testing.T) {
	timing(t)
	t.Parallel()
	p := startProxy(t, startFacade(t, 3).members[0].address)
	client := connect(t, coord.Config{Endpoints: p.address})
	must(client.Count(ctx, coord.Key("a")))
	var tied atomic.Value
	p.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if tied.CompareAndSwap(nil, r.RemoteAddr); tied.Load() == r.RemoteAddr {
			refuse(503, "noQuorum")(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	})
	equal(t, burst(client, 1, time.Second), 1)
}
