package coord_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func write(folder, name, content string) string {
	path := filepath.Join(folder, name)
	must(0, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// Not parallel, because it counts goroutines.
func TestTiming_Close_LeavesNoGoroutineAndNoSession(t *testing.T) {
	timing(t)
	before := runtime.NumGoroutine()
	client := must(coord.New(coord.Config{Name: "leaky", TTL: time.Hour}))
	must(client.Watch(ctx, coord.All()))
	lock := must(client.Lock(ctx, "leaks"))
	must(client.Put(ctx, "leaks", nil))
	result := make(chan error)
	go func() { result <- failure(client.Lock(ctx, "leaks", coord.TTL(2*time.Hour))) }()
	awaitWaiter(t, "leaks", true)
	client.Close()
	matches(t, <-result, coord.ErrCancelled)
	equal(t, strings.Count(ask("GET", "sessions"), "leaky"), 1) // that of the lock
	eventually(t, "the goroutines have ended", func() bool { return runtime.NumGoroutine() <= before })
	equal(t, lock.Held(), false)
}

func TestIdleSessions_AreClosed(t *testing.T) {
	slow(t)
	t.Parallel()
	client := connect(t, coord.Config{Name: "idle", TTL: time.Second})
	must(client.Put(ctx, "idle", nil))
	eventually(t, "the session is closed", func() bool { return !strings.Contains(ask("GET", "sessions"), "idle") })
	must(client.Put(ctx, "idle", nil))
}

func TestTiming_ShortDeadlines_StillFailOver(t *testing.T) {
	timing(t)
	t.Parallel()
	proxies := []*proxy{startProxy(t, shared), startProxy(t, shared)}
	proxies[1].inject("", silence)
	client := connect(t, coord.Config{Endpoints: proxies[1].address + "," + proxies[0].address})
	must(client.Count(ctx, coord.All())) // without a session, whose renewals would fail over
	proxies[0].inject("", silence)
	proxies[1].inject("", nil)
	began := time.Now()
	eventually(t, "a read succeeds", func() bool {
		short, cancel := context.WithTimeout(ctx, 300*time.Millisecond)
		defer cancel()
		return failure(client.Count(short, coord.All())) == nil
	})
	equal(t, time.Since(began) < 8*time.Second, true) // before the periodic refresh
}

func TestDiscoveredMembers_ReplaceTheEndpoints(t *testing.T) {
	slow(t)
	t.Parallel()
	var gone atomic.Bool
	members := regexp.MustCompile(`"endpoint":"[^"]*"`).ReplaceAllString(ask("GET", "members"), `"endpoint":"`+shared+`"`)
	seed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if gone.Swap(true) {
			panic(http.ErrAbortHandler)
		}
		poseAsMember(w, r)
		fmt.Fprint(w, members)
	}))
	defer seed.Close()
	must(connect(t, coord.Config{Endpoints: seed.Listener.Addr().String()}).Put(ctx, "discovered", nil))
}

func TestDiscoveredMembers_OutlastAMemberThatKnowsNone(t *testing.T) {
	slow(t)
	t.Parallel()
	discovered := startProxy(t, shared)
	discovered.inject("", refuse(http.StatusServiceUnavailable, "noQuorum"))
	endpoint, members := regexp.MustCompile(`"endpoint":"[^"]*"`), ask("GET", "members")
	var probes atomic.Int32
	seed := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Coord-Cluster", "1")
		w.Header().Set("Coord-Draining", "true") // so that the client probes again
		if r.URL.Path != "/v1/members" {
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if count := probes.Add(1); count == 1 {
			fmt.Fprint(w, endpoint.ReplaceAllString(members, `"endpoint":"`+discovered.address+`"`))
		} else { // restarted, and has not applied its log yet
			fmt.Fprint(w, endpoint.ReplaceAllString(members, `"endpoint":""`))
			if count > 2 {
				discovered.inject("", nil)
			}
		}
	}))
	defer seed.Close()
	must(connect(t, coord.Config{Endpoints: seed.Listener.Addr().String()}).Put(ctx, "remembered", nil))
}

func TestEndpoint_ThatIsNoMember_IsNamed(t *testing.T) {
	slow(t)
	t.Parallel()
	web := httptest.NewServer(http.RedirectHandler("http://"+shared+"/v1/members", http.StatusFound))
	defer web.Close()
	address := web.Listener.Addr().String()
	err := failure(connect(t, coord.Config{Endpoints: address, Timeout: 3 * time.Second}).Put(ctx, "a", nil))
	matches(t, err, coord.ErrConnectionLost, coord.NotApplied)
	equal(t, strings.Contains(err.Error(), address+" answers 302"), true)

	hung := startProxy(t, shared)
	hung.inject("", silence)
	err = failure(connect(t, coord.Config{Endpoints: hung.address, Timeout: 200 * time.Millisecond}).Put(ctx, "a", nil))
	matches(t, err, coord.ErrUnreachable, coord.NotApplied, context.DeadlineExceeded)
	equal(t, strings.Contains(err.Error(), hung.address), true)
}

func TestPrintedClient_ShowsNoSecret(t *testing.T) {
	config := coord.Config{User: "ada", Password: "secret", Token: "secret"}
	text := fmt.Sprintf("%v %+[1]v %#[1]v %v", connect(t, config), failure(coord.New(coord.Config{User: "ada:secret"})))
	equal(t, strings.Contains(text, "secret"), false)
}

func TestTLSAndLogins(t *testing.T) {
	slow(t)
	t.Parallel()
	pki := filepath.Join(t.TempDir(), "pki")
	file := func(name string) string { return filepath.Join(pki, name) }
	coordctl(t, "", "cert", "init", pki)
	coordctl(t, "", "cert", "issue", pki, "--member", "n1=127.0.0.1", "--user", "root")
	member := startMember(t, "--tls-ca", file("ca.crt"), "--tls-cert", file("n1.crt"), "--tls-key", file("n1.key"),
		"--token-ttl-ms", "3000")
	admin := func(stdin string, words ...string) string {
		return coordctl(t, stdin, append([]string{"--endpoints", member, "--tls-ca", file("ca.crt"),
			"--tls-cert", file("root.crt"), "--tls-key", file("root.key")}, words...)...)
	}
	admin("", "user", "add", "root", "--role", "admin", "--no-password")
	admin("", "role", "add", "app")
	admin("", "role", "allow", "app", "read,write,lock", "app/")
	admin("pass wörd", "user", "add", "app", "--role", "app", "--password-stdin")
	admin("", "auth", "enable")
	with := func(config coord.Config) *coord.Client {
		config.Endpoints, config.CAFile = member, file("ca.crt")
		return connect(t, config)
	}
	// A token outlives its TTL in an idle client, and the client's end.
	token := coordctl(t, "", "--endpoints", member, "--tls-ca", file("ca.crt"), "--user", "app",
		"--password-file", write(pki, "password", "pass wörd"), "login")
	idle := with(coord.Config{Token: token})
	time.Sleep(4 * time.Second)
	idle.Close()
	must(with(coord.Config{Token: token}).Put(ctx, "app/a", nil))

	// Setting a password ends the user's tokens.
	client := with(coord.Config{User: "app", Password: "pass wörd", TTL: 10 * time.Second})
	lock, watcher := must(client.Lock(ctx, "app/lock")), must(client.Watch(ctx, coord.Key("app/b")))
	admin("pass wörd", "user", "passwd", "app", "--password-stdin")
	must(client.Put(ctx, "app/b", nil, coord.Guard(lock)))
	equal(t, must(watcher.Next()).Events[0].Key, "app/b")
	admin("another", "user", "passwd", "app", "--password-stdin")
	<-lock.Context().Done()
	matches(t, lock.Err(), coord.ErrLockLost, coord.ErrUnauthenticated)
}

// The README's first program is built as a module of its own. Its other code is from the examples.
func TestReadme_Works(t *testing.T) {
	slow(t)
	t.Parallel()
	readme, examples := string(must(os.ReadFile("README.md"))), string(must(os.ReadFile("example_test.go")))
	blocks := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readme, -1)
	for _, block := range blocks[1:] {
		if !strings.Contains(strings.ReplaceAll(examples, "\n\t\t", "\n"), block[1]) {
			t.Errorf("not in example_test.go:\n%s", block[1])
		}
	}
	folder := t.TempDir()
	write(folder, "main.go", blocks[0][1])
	script := regexp.MustCompile("(?s)```sh\n(module=.*?)```").FindStringSubmatch(readme)[1]
	run := exec.Command("sh", "-ec", "go mod init example\n"+script+"go run .")
	// Go uses no proxy for loopback addresses, but it would for this spelling of localhost.
	trap := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("HTTP_PROXY was used") }))
	defer trap.Close()
	run.Dir, run.Env = folder, append(os.Environ(), "GOPROXY=off", "GOFLAGS=-buildvcs=false", "HTTP_PROXY="+trap.URL,
		"NO_PROXY=", "no_proxy=",
		"CHECKOUT="+must(filepath.Abs("../..")), "COORDCTL_ENDPOINTS="+strings.Replace(shared, "127.0.0.1", "LOCALHOST", 1))
	if output, err := run.CombinedOutput(); err != nil || !strings.Contains(string(output), "held with token") {
		t.Fatalf("%v: %s", err, output)
	}
	client := connect(t, coord.Config{})
	equal(t, string(must(client.Get(ctx, "billing/report")).Value), "42 pages")
	must(client.Lock(ctx, "billing/reports", coord.Wait(0))).Release()
}
