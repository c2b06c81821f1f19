package coord_test

// The rules that keep a fleet from stampeding. Proxies pose as the members of a cluster, and count connections.

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

// A facade shows the shared member as a cluster. Its first member leads at the start.
type facade struct {
	members   []*poser
	leader    atomic.Int32
	endpoints string
}

type poser struct {
	*proxy
	probes, renewals, reads atomic.Int32 // that it has answered
	learns                  atomic.Bool
	trouble                 atomic.Pointer[fault]
}

func startFacade(t *testing.T, size int) *facade {
	f := &facade{}
	var addresses []string
	for i := 0; i < size; i++ {
		id, member := i, &poser{proxy: startProxy(t, shared)}
		f.members, addresses = append(f.members, member), append(addresses, member.address)
		member.suffer(forwardIt)
		member.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			(*member.trouble.Load())(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/v1/members" {
					f.writeView(w, id)
					member.probes.Add(1)
				} else if forward.ServeHTTP(w, r); strings.HasSuffix(r.URL.Path, "/renew") {
					member.renewals.Add(1)
				} else if r.URL.Path == "/v1/kv/" {
					member.reads.Add(1)
				}
			}))
		})
	}
	f.endpoints = strings.Join(addresses, ",")
	return f
}

func (p *poser) suffer(chosen fault) { p.trouble.Store(&chosen) }

func (f *facade) writeView(w http.ResponseWriter, id int) {
	var real struct{ Cluster string }
	must(0, json.Unmarshal([]byte(ask("GET", "members")), &real))
	var members []map[string]string
	for i, each := range f.members {
		members = append(members, map[string]string{"id": fmt.Sprint(i), "role": "voter", "endpoint": each.address})
		if each.learns.Load() {
			members[i]["role"] = "learner"
		}
	}
	w.Header().Set("Coord-Cluster", real.Cluster)
	json.NewEncoder(w).Encode(map[string]any{"cluster": real.Cluster, "member": fmt.Sprint(id),
		"leader": fmt.Sprint(f.leader.Load()), "members": members})
}

// connect returns a client that has been answered by every member.
func (f *facade) connect(t *testing.T, ttl time.Duration) *coord.Client {
	before := f.sum(func(p *poser) int32 { return p.probes.Load() })
	client := connect(t, coord.Config{Endpoints: f.endpoints, TTL: ttl})
	must(client.Count(ctx, coord.Key("a")))
	eventually(t, "all members have answered", func() bool {
		return f.sum(func(p *poser) int32 { return p.probes.Load() }) >= before+int32(len(f.members))
	})
	return client
}

func (f *facade) sum(of func(*poser) int32) (total int32) {
	for _, member := range f.members {
		total += of(member)
	}
	return total
}

func (f *facade) opened() int32   { return f.sum(func(p *poser) int32 { return p.opened.Load() }) }
func (f *facade) closed() int32   { return f.sum(func(p *poser) int32 { return p.closed.Load() }) }
func (f *facade) renewals() int32 { return f.sum(func(p *poser) int32 { return p.renewals.Load() }) }

func TestFailOver_NeedsNoNewConnection(t *testing.T) {
	for name, fail := range map[string]func(*poser){
		"killed":  func(p *poser) { p.kill() },
		"hung":    func(p *poser) { p.suffer(silence) },
		"cut off": func(p *poser) { p.suffer(refuse(503, "noQuorum")) },
	} {
		name, fail := name, fail
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := startFacade(t, 3)
			client := f.connect(t, 16*time.Second)
			lock := must(client.Lock(ctx, t.Name()))
			for _, member := range f.members {
				member.Listener.Close()
			}
			fail(f.members[0])
			eventually(t, "another member renews", func() bool { return f.renewals() > f.members[0].renewals.Load() })
			matches(t, lock.Release(), nil)
		})
	}
}

// stay returns clients that stay at the members, once those have answered them.
func stay(t *testing.T, count int, members ...*poser) (clients []*coord.Client) {
	config := coord.Config{Stay: true}
	for _, member := range members {
		config.Endpoints += member.address + ","
	}
	for len(clients) < count {
		client := connect(t, config)
		must(client.Count(ctx, coord.Key("a")))
		clients = append(clients, client)
	}
	for _, member := range members {
		eventually(t, "the member has answered", func() bool { return int(member.probes.Load()) >= count })
	}
	return clients
}

// spread returns how many of the clients read at each member.
func (f *facade) spread(clients []*coord.Client) (counts []int32) {
	for _, member := range f.members {
		member.reads.Store(0)
	}
	for _, client := range clients {
		must(client.Count(ctx, coord.Key("a"), coord.Stale()))
	}
	for _, member := range f.members {
		counts = append(counts, member.reads.Load())
	}
	return counts
}

func TestStay_SpreadsOverTheGivenMembers_WhateverTheirRoles(t *testing.T) {
	t.Parallel()
	f := startFacade(t, 4)
	f.members[2].learns.Store(true)
	clients := stay(t, 60, f.members[:3]...)
	if counts := f.spread(clients); counts[0] < 4 || counts[1] < 4 || counts[2] < 4 {
		t.Fatal(counts)
	}
	f.members[0].kill()
	f.members[1].kill()
	f.spread(clients)
	f.members[2].kill()
	brief, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	equal(t, []any{failure(clients[0].Count(brief, coord.Key("a"))) != nil, f.members[3].opened.Load()}, []any{true, int32(0)})
}

func TestTiming_Stay_ReturnsToARestartedMember(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	clients := stay(t, 24, f.members[1:]...)
	for _, client := range clients[:12] {
		must(client.Lease(ctx, time.Hour))
	}
	before := f.spread(clients)
	f.members[1].CloseClientConnections()
	equal(t, f.spread(clients), []int32{0, 0, 24})
	eventually(t, "all have returned", func() bool {
		time.Sleep(time.Second)
		return f.spread(clients)[1] == before[1]
	})
}

func TestTiming_Stay_SlowRenewalsAtBothMembers_OpenNoConnection(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	var leases []*coord.Lease
	for _, client := range stay(t, 24, f.members[1:]...) {
		leases = append(leases, must(client.Lease(ctx, 10*time.Second)))
	}
	elected := time.Now().Add(4200 * time.Millisecond) // the first renewals wait for 2.5 s
	for _, member := range f.members {
		member.suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if strings.HasSuffix(r.URL.Path, "/renew") {
				time.Sleep(time.Until(elected))
			}
			forward.ServeHTTP(w, r)
		})
	}
	time.Sleep(9 * time.Second)
	for _, lease := range leases {
		matches(t, lease.Context().Err(), nil)
	}
	// A renewal dials if it finds the spare connection in use for a probe.
	if f.opened() > 2*24+1 || f.closed() > 0 {
		t.Fatal(f.opened(), f.closed())
	}
}

func TestWaiter_LeavesItsLastConnectionToRenewals(t *testing.T) {
	slow(t)
	t.Parallel()
	f := startFacade(t, 3)
	first := must(connect(t, coord.Config{}).Lock(ctx, "last"))
	client := f.connect(t, 8*time.Second)
	polled := make(chan *poser, 100)
	for _, member := range f.members {
		member := member
		member.Listener.Close()
		member.suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.URL.Query().Get("wait") == "50000ms" {
				polled <- member
			}
			forward.ServeHTTP(w, r)
		})
	}
	result := make(chan error, 1)
	go func() { result <- failure(client.Lock(ctx, "last")) }()
	for i := 0; i < 2; i++ {
		receive(t, polled).kill()
		before := f.renewals()
		eventually(t, "it renews twice", func() bool { return f.renewals() > before+1 })
	}
	matches(t, first.Release(), nil)
	matches(t, <-result, nil)
}

func TestTiming_Fleet_ConnectsOnceToEachMember_AndSpreadsAfterAKill(t *testing.T) {
	timing(t)
	t.Parallel()
	const size = 24
	f := startFacade(t, 3)
	var clients []*coord.Client
	for i := 0; i < size; i++ {
		clients = append(clients, f.connect(t, time.Minute))
		must(clients[i].Put(ctx, "spread", nil))
	}
	equal(t, f.opened(), 3*size)
	var served [3]atomic.Int32
	for i, member := range f.members {
		member.suffer(counted(&served[i], forwardIt))
	}
	f.members[0].kill()
	for _, client := range clients {
		must(client.Put(ctx, "spread", nil))
	}
	equal(t, []any{f.opened(), served[1].Load() > 1, served[2].Load() > 1}, []any{int32(3 * size), true, true})
}

func TestTiming_Outage_OpensAndClosesNoConnection(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	client := f.connect(t, time.Minute)
	var refused atomic.Int32
	for _, member := range f.members {
		member := member
		member.suffer(counted(&refused, refuse(503, "noQuorum")))
		time.AfterFunc(3*time.Second, func() { member.suffer(forwardIt) })
	}
	must(client.Count(ctx, coord.Key("a")))
	equal(t, []any{f.opened(), f.closed(), refused.Load() < 60}, []any{int32(3), int32(0), true})
}

func TestTiming_LateAnswer_Counts_AndKeepsItsConnection(t *testing.T) {
	timing(t)
	t.Parallel()
	f := startFacade(t, 3)
	client := f.connect(t, time.Minute)
	f.members[0].suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		f.members[0].suffer(silence)
		time.Sleep(1500 * time.Millisecond) // longer than the first attempt's limit
		forward.ServeHTTP(w, r)
	})
	f.members[1].suffer(silence)
	f.members[2].suffer(silence)
	must(client.Count(ctx, coord.Key("a")))
	equal(t, []int32{f.opened(), f.closed()}, []int32{3, 0})
}

func TestLostConnections_AreReplaced_AndABusyClientFindsTheLeader(t *testing.T) {
	slow(t)
	t.Parallel()
	f := startFacade(t, 3)
	client := f.connect(t, time.Minute)
	must(client.Lease(ctx, time.Hour))
	f.members[1].CloseClientConnections()
	eventually(t, "it has connected again", func() bool { return f.members[1].opened.Load() > 1 })
	f.leader.Store(2)
	var reads atomic.Int32
	f.members[2].suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if forward.ServeHTTP(w, r); r.URL.Path == "/v1/kv/" {
			reads.Add(1)
		}
	})
	eventually(t, "the leader serves", func() bool { return failure(client.Count(ctx, coord.Key("a"))) == nil && reads.Load() > 0 })
}

func TestLongPoll_OutlastsRenewalsOfAMemberThatLags(t *testing.T) {
	slow(t)
	t.Parallel()
	first := must(connect(t, coord.Config{}).Lock(ctx, "lagging"))
	f := startFacade(t, 3)
	var polls atomic.Int32
	for _, member := range f.members {
		member.suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.URL.Query().Get("wait") == "50000ms" {
				polls.Add(1)
			}
			response := httptest.NewRecorder()
			forward.ServeHTTP(response, r)
			w.Header().Set("Coord-Cluster", response.Header().Get("Coord-Cluster"))
			w.WriteHeader(response.Code)
			w.Write(bytes.ReplaceAll(response.Body.Bytes(), []byte(`"queued":true`), []byte(`"lags":true`)))
		})
	}
	client := f.connect(t, 6*time.Second)
	result := make(chan error, 1)
	go func() { result <- failure(client.Lock(ctx, "lagging")) }()
	eventually(t, "it has renewed thrice", func() bool { return f.renewals() > 2 })
	equal(t, []int32{polls.Load(), f.closed()}, []int32{1, 0})
	matches(t, first.Release(), nil)
	matches(t, <-result, nil)
}

// The listener stands for a member with a backlog of handshakes.
func TestSlowHandshake_OutlastsItsCalls_AndIsUsed(t *testing.T) {
	slow(t)
	t.Parallel()
	inner := startProxy(t, shared)
	secure := httptest.NewUnstartedServer(inner.Config.Handler)
	secure.StartTLS()
	defer secure.Close()
	listener, down := must(net.Listen("tcp", "127.0.0.1:0")), startProxy(t, shared)
	defer listener.Close()
	// With a second endpoint, here one without TLS, the first is not taken for a balancer.
	var accepted atomic.Int32
	backlogOver := make(chan struct{})
	go func() {
		for socket, err := listener.Accept(); err == nil; socket, err = listener.Accept() {
			accepted.Add(1)
			go func(socket net.Conn) {
				defer socket.Close()
				<-backlogOver
				member := must(net.Dial("tcp", secure.Listener.Addr().String()))
				defer member.Close()
				go io.Copy(socket, member)
				io.Copy(member, socket)
			}(socket)
		}
	}()
	settings := secure.Client().Transport.(*http.Transport).TLSClientConfig
	client := connect(t, coord.Config{Endpoints: listener.Addr().String() + "," + down.address, TLS: settings, Timeout: time.Second})
	for i := 0; i < 3; i++ {
		go client.Count(ctx, coord.Key("a"))
		equal(t, failure(client.Count(ctx, coord.Key("a"))) != nil, true)
	}
	close(backlogOver)
	eventually(t, "a call succeeds", func() bool { return failure(client.Count(ctx, coord.Key("a"))) == nil })
	// The pauses at the endpoint that fails have grown.
	equal(t, []any{accepted.Load(), down.opened.Load() < 30}, []any{int32(1), true})
}

func TestCancelledCalls_AtAHungMember_LeaveFewConnections(t *testing.T) {
	t.Parallel()
	p := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: p.address, Timeout: time.Hour})
	for i := 0; i < 150; i++ {
		// A success ends the backoff that begins when the first abandoned call times out.
		p.inject("", nil)
		must(client.Count(ctx, coord.Key("a")))
		call, cancel := context.WithCancel(ctx)
		p.inject("/v1/kv/", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			cancel()
			silence(w, r, forward)
		})
		matches(t, failure(client.Get(call, "a")), coord.ErrCancelled)
	}
	eventually(t, "most are closed", func() bool { return p.opened.Load()-p.closed.Load() < 100 })
}
