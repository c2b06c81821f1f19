package coord_test

// Responses that are not from the client's cluster: a proxy's pages, and a restored cluster's.

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func page(status int, body string) fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		w.Header().Set("Coord-Revision", "1")
		w.WriteHeader(status)
		fmt.Fprint(w, body)
	}
}

func verdictPage(status int, code string) fault {
	return page(status, fmt.Sprintf(`{"status":%d,"code":%q,"message":"","outcome":"notApplied"}`, status, code))
}

// pages responds with one page of each kind, and then counts the requests that it passes on.
func pages(passed *atomic.Int32) fault {
	var count atomic.Int32
	all := []fault{page(200, `{"token":1}`), page(200, `{}`), page(204, ""), page(302, ""), page(403, "<html>"),
		verdictPage(404, "notFound"), verdictPage(404, "leaseNotFound"), verdictPage(403, "permissionDenied"),
		verdictPage(409, "staleToken"), verdictPage(401, "unauthenticated")}
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if next := int(count.Add(1)) - 1; next < len(all) {
			all[next](w, r, forward)
		} else {
			counted(passed, forwardIt)(w, r, forward)
		}
	}
}

func TestProxysPage_IsNoResult_OfAnyCall(t *testing.T) {
	put := func(c *coord.Client, name string) error { return failure(c.Put(ctx, name, nil)) }
	lock := func(c *coord.Client, name string) error { return must(c.Lock(ctx, name)).Release() }
	job := func(c *coord.Client, name string) error {
		return failure(c.RunOnce(ctx, name, succeed, coord.RunID("a")))
	}
	for pattern, call := range map[string]func(c *coord.Client, name string) error{
		"PUT /v1/kv": put, "POST /v1/sessions?": put, "POST /v1/locks": lock, "DELETE /v1/locks": lock,
		"POST /v1/jobs": job, "PUT /v1/jobs": job,
		"POST /v1/txn": func(c *coord.Client, name string) error { return failure(c.Increment(ctx, name, 1)) },
		"GET /v1/kv":   func(c *coord.Client, name string) error { put(c, name); return failure(c.Get(ctx, name)) },
		"progress=1000ms": func(c *coord.Client, name string) error {
			return failure(c.Watch(ctx, coord.Key(name)))
		},
		"/renew": func(c *coord.Client, _ string) error {
			return failure(c.RenewLease(ctx, must(c.GrantLease(ctx, time.Hour))))
		},
	} {
		pattern, call := pattern, call
		t.Run(pattern, func(t *testing.T) {
			t.Parallel()
			proxy := startProxy(t, shared)
			var passed atomic.Int32
			proxy.inject(pattern, pages(&passed))
			matches(t, call(connect(t, coord.Config{Endpoints: proxy.address, TTL: time.Hour}), t.Name()), nil)
			equal(t, passed.Load() > 0, true)
		})
	}
}

func TestProxysPage_LeavesAWriteInDoubt(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address})
	proxy.inject("PUT", inTurn(page(200, "{}"), refuse(403, "permissionDenied"), refuse(403, "permissionDenied")))
	matches(t, failure(client.Put(ctx, t.Name(), nil)), coord.Unknown)
}

func TestProxysPage_IsNoStream_EvenWithoutAnEnd(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address})
	must(client.Put(ctx, t.Name(), nil))
	proxy.inject("list=true", inTurn(func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		for ; r.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			fmt.Fprint(w, "data: {\"type\":\"progress\",\"revision\":1}\n\n")
			w.(http.Flusher).Flush()
		}
	}))
	equal(t, len(must(must(client.Watch(ctx, coord.Key(t.Name()), coord.ListFirst())).Next()).Events), 1)
}

func TestProxysPage_IsNoLogin_AndNoListOfMembers(t *testing.T) {
	t.Parallel()
	file := write(t.TempDir(), "password", "secret")
	proxy := startProxy(t, startMember(t, "--first-admin", "root", "--first-admin-password-file", file))
	var passed atomic.Int32
	login := inTurn(page(200, `{"token":"forged"}`), verdictPage(403, "permissionDenied"), counted(&passed, forwardIt))
	members := inTurn(page(200, `{"cluster":"7","member":"1","leader":"1"}`))
	proxy.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if strings.Contains(r.Header.Get("Authorization"), "forged") {
			t.Error("it has used the page's token")
		}
		if r.URL.Path == "/v1/members" {
			members(w, r, forward)
		} else if r.URL.Path == "/v1/login" {
			login(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	})
	matches(t, failure(connect(t, coord.Config{Endpoints: proxy.address, User: "root", Password: "secret"}).Put(ctx, "a", nil)), nil)
	equal(t, passed.Load() > 0, true)
}

func TestProxysPage_AtTheFirstContact_EndsNoLoop(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	var passed atomic.Int32
	proxy.inject("/v1/members", pages(&passed))
	client := connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: quiet})
	matches(t, client.Lead(ctx, t.Name(), "", func(context.Context, *coord.Leadership) error { return nil }), nil)
}

func TestProxysPage_ThatKeepsACallWaiting_IsLogged(t *testing.T) {
	for name, pattern := range map[string]string{"candidate": "/v1/elections", "waiter": "/v1/locks", "watch": "/v1/kv"} {
		name, pattern := name, pattern
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, lines := startProxy(t, shared), make(journal, 10)
			client := connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: lines.logger()})
			block := func() { proxy.inject(pattern, page(401, "<html>")); proxy.CloseClientConnections() }
			if name != "watch" { // which fails by itself if it cannot start
				block()
			}
			go waits[name](ctx, client, t.Name(), block)
			lines.await(t, "401 Unauthorized")
		})
	}
}

func TestCandidate_ThatWaitsThroughAnOutage_LogsTheCause(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy, lines := startProxy(t, shared), make(journal, 10)
	proxy.inject("/v1/elections", page(502, "<html>"))
	client := connect(t, coord.Config{Endpoints: proxy.address, Timeout: 3 * time.Second, ErrorLog: lines.logger()})
	go client.Lead(ctx, t.Name(), "", nil)
	lines.await(t, "502 Bad Gateway", t.Name())
}

func TestProxysPage_NeitherEndsNorRenewsALock(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy := startProxy(t, shared)
	lock := must(connect(t, coord.Config{Endpoints: proxy.address}).Lock(ctx, t.Name(), coord.TTL(12*time.Second)))
	var passed atomic.Int32
	proxy.inject("/renew", pages(&passed))
	eventually(t, "a renewal passes", func() bool { return passed.Load() > 0 || !lock.Held() })
	matches(t, lock.Err(), nil)
	proxy.inject("", page(200, `{"cluster":"7"}`))
	receive(t, lock.Context().Done())
	matches(t, lock.Err(), coord.ErrSessionExpired)
}

// waits are the calls that outlast outages. The lock and the election "taken" have a holder.
var waits = map[string]func(ctx context.Context, c *coord.Client, name string, started func()) error{
	"leader": func(ctx context.Context, c *coord.Client, name string, started func()) error {
		return c.Lead(ctx, name, "", func(ctx context.Context, _ *coord.Leadership) error {
			started()
			<-ctx.Done()
			return ctx.Err()
		}, coord.TTL(2*time.Minute)) // renewed after 30 s, and valid until after the test
	},
	"worker": func(ctx context.Context, c *coord.Client, name string, started func()) error {
		return c.Join(ctx, name, "", 1, func(context.Context, *coord.Shard) error { started(); return nil })
	},
	"view": func(ctx context.Context, c *coord.Client, name string, started func()) error {
		view, err := c.View(ctx, name)
		for started(); err == nil; {
			_, err = view.Next(ctx)
		}
		return err
	},
	"watch": func(ctx context.Context, c *coord.Client, name string, started func()) error {
		watcher := must(c.Watch(ctx, coord.Key(name)))
		started()
		return failure(watcher.Next())
	},
	"candidate": func(ctx context.Context, c *coord.Client, _ string, started func()) error {
		time.AfterFunc(2*time.Second, started)
		return c.Lead(ctx, "taken", "", nil)
	},
	"waiter": func(ctx context.Context, c *coord.Client, _ string, started func()) error {
		time.AfterFunc(2*time.Second, started)
		return failure(c.Lock(ctx, "taken"))
	},
	"job's caller": func(ctx context.Context, c *coord.Client, _ string, started func()) error {
		time.AfterFunc(2*time.Second, started)
		return failure(c.RunOnce(ctx, "taken", succeed, coord.RunID("a")))
	},
}

// All cases run at once, because each takes up to a minute.
func TestRestore_WithOneEndpointDown_EndsEveryWait(t *testing.T) {
	slow(t)
	t.Parallel()
	old, restored := startMember(t), startMember(t)
	holder := connect(t, coord.Config{Endpoints: old, TTL: time.Hour})
	must(holder.Lock(ctx, "taken"))
	must(holder.Campaign(ctx, "taken", ""))
	running, stop := context.WithCancel(ctx)
	defer stop()
	var started atomic.Int32
	var restores []func()
	results := map[string]chan error{}
	for how, fail := range map[string]func(*proxy){"refusing": (*proxy).kill, "silent": func(p *proxy) { p.inject("", silence) }} {
		for kind, wait := range waits {
			proxies := []*proxy{startProxy(t, old), startProxy(t, old), startProxy(t, old)}
			client := connect(t, coord.Config{TTL: 10 * time.Second, Timeout: 5 * time.Second, ErrorLog: quiet,
				Endpoints: strings.Join([]string{proxies[0].address, proxies[1].address, proxies[2].address}, ",")})
			name, fail, wait, result := kind+" beside a "+how+" one", fail, wait, make(chan error, 1)
			results[name] = result
			go func() { result <- wait(running, client, name, func() { started.Add(1) }) }()
			restores = append(restores, func() {
				fail(proxies[0])
				for _, each := range proxies {
					each.target.Store(restored)
					each.CloseClientConnections()
				}
			})
		}
	}
	eventually(t, "all have started", func() bool { return int(started.Load()) >= len(results) })
	for _, restore := range restores {
		restore()
	}
	time.Sleep(20 * time.Second)
	for name, result := range results {
		if len(result) > 0 {
			t.Fatalf("the %s has ended although its cluster may return: %v", name, <-result)
		}
	}
	defer time.AfterFunc(60*time.Second, stop).Stop()
	for name, result := range results {
		if err := <-result; !errors.Is(err, coord.ErrWrongCluster) {
			t.Errorf("the %s: %v", name, err)
		}
	}
}

func TestWatch_EndsAtALineThatWouldFillTheMemory(t *testing.T) {
	slow(t)
	for _, filler := range []string{"xxx", "{},"} {
		filler := filler // the handler outlasts the iteration
		proxy := startProxy(t, shared)
		proxy.inject("progress=", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			if r.URL.Path == "/v1/members" {
				forward.ServeHTTP(w, r)
				return
			}
			poseAsMember(w, r)
			fmt.Fprint(w, `data: {"type":"change","events":[`)
			for i := 0; i < map[string]int{"xxx": 100, "{},": 5}[filler]; i++ {
				fmt.Fprint(w, strings.Repeat(filler, 1<<20))
			}
			fmt.Fprint(w, "{}]}\n\n")
		})
		watch := must(connect(t, coord.Config{Endpoints: proxy.address, Stay: true}).Watch(ctx, coord.Key("a")))
		matches(t, failure(watch.Next()), coord.ErrRequestTooLarge)
	}
}
