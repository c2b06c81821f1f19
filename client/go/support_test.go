package coord_test

// Real members, from the folder that COORD_BIN names, and a proxy that injects faults. The tests on
// clusters that lose members are in tests/clients and jepsen.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

var (
	ctx    = context.Background()
	tier   = os.Getenv("COORD_TEST_TIER")
	shared string // the address of the member that most tests and the examples use
)

func TestMain(m *testing.M) {
	for _, variable := range os.Environ() {
		if name, _, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "COORD") && name != "COORD_BIN" {
			os.Unsetenv(name)
		}
	}
	var stop func()
	shared, stop = launch()
	defer stop()
	os.Setenv("COORDD", program("coordd"))
	os.Setenv("COORDCTL_ENDPOINTS", shared)
	os.Setenv("COORDCTL_TIMEOUT", "20s") // the machine may be busy
	m.Run()
}

// slow leaves a test out of the first tier: it waits out short TTLs or outages.
func slow(t *testing.T) {
	if tier == "first" {
		t.SkipNow()
	}
}

// timing leaves a test to the run that has the machine to itself, which selects by name.
func timing(t *testing.T) {
	if !strings.HasPrefix(t.Name(), "TestTiming_") {
		t.Fatal("the name must start with TestTiming_")
	}
	if tier != "" && tier != "timing" {
		t.SkipNow()
	}
}

func program(name string) string {
	folder := os.Getenv("COORD_BIN")
	if folder == "" {
		folder = "../../build/release/bin"
	}
	return filepath.Join(folder, name)
}

// must unwraps a result that no test is about.
func must[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func launch(flags ...string) (address string, stop func()) {
	folder := must(os.MkdirTemp("", "coord-test-"))
	output := must(os.Create(filepath.Join(folder, "log")))
	defer output.Close()
	member := exec.Command(program("coordd"), append([]string{"--name", "n1", "--data-dir", filepath.Join(folder, "data"),
		"--listen-client", "127.0.0.1:0", "--listen-peer", "127.0.0.1:0", "--busy-poll-us", "0",
		"--election-ms", "3000"}, flags...)...)
	member.Stdout, member.Stderr = output, output
	member.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	must(0, member.Start())
	serving := regexp.MustCompile(`serving clients on (\S+),`)
	for began := time.Now(); address == ""; time.Sleep(10 * time.Millisecond) {
		text := must(os.ReadFile(output.Name()))
		if found := serving.FindSubmatch(text); found != nil {
			address = string(found[1])
		} else if time.Since(began) > 30*time.Second {
			panic("coordd has not started: " + string(text))
		}
	}
	return address, func() {
		member.Process.Kill()
		member.Wait()
		os.RemoveAll(folder)
	}
}

func startMember(t *testing.T, flags ...string) string {
	address, stop := launch(flags...)
	t.Cleanup(stop)
	return address
}

func coordctl(t *testing.T, stdin string, words ...string) string {
	t.Helper()
	command := exec.Command(program("coordctl"), words...)
	var complaints strings.Builder
	command.Stdin, command.Stderr = strings.NewReader(stdin), &complaints
	output, err := command.Output()
	if err != nil {
		t.Fatalf("coordctl %q: %v: %s", words, err, &complaints)
	}
	return string(output)
}

func connect(t *testing.T, config coord.Config) *coord.Client {
	if config.TTL == 0 {
		config.TTL = time.Minute // the machine may be busy
	}
	client := must(coord.New(config))
	t.Cleanup(client.Close)
	return client
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	for began := time.Now(); !holds(); time.Sleep(10 * time.Millisecond) {
		if time.Since(began) > 30*time.Second {
			t.Fatal("timed out waiting until", what)
		}
	}
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, want %+v", got, want)
	}
}

func matches(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got %v, want %v", err, target)
		}
	}
}

func failure[T any](_ T, err error) error { return err }

// A fault handles a request in the proxy, which it may pass to forward.
type fault func(w http.ResponseWriter, r *http.Request, forward http.Handler)

// A proxy hides the members' own addresses, so that a client cannot bypass it.
type proxy struct {
	*httptest.Server
	address        string
	target         atomic.Value // an address
	fault          atomic.Pointer[fault]
	opened, closed atomic.Int32 // connections of clients
	ordinals       sync.Map     // of those connections, by the client's address
}

func startProxy(t *testing.T, target string) *proxy {
	p := &proxy{}
	p.target.Store(target)
	forward := &httputil.ReverseProxy{
		Director: func(r *http.Request) {
			r.URL = &url.URL{Scheme: "http", Host: p.target.Load().(string), Path: r.URL.Path, RawQuery: r.URL.RawQuery}
		},
		Transport: &http.Transport{DisableKeepAlives: true},
		ErrorLog:  log.New(io.Discard, "", 0),
		ModifyResponse: func(response *http.Response) error {
			if response.Request.URL.Path != "/v1/members" {
				return nil
			}
			body, err := io.ReadAll(response.Body)
			response.Body = io.NopCloser(bytes.NewReader(bytes.ReplaceAll(body, []byte("endpoint"), []byte("withheld"))))
			return err
		},
	}
	p.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if inject := p.fault.Load(); inject != nil && *inject != nil {
			(*inject)(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}))
	p.Config.ConnState = func(socket net.Conn, state http.ConnState) {
		if state == http.StateNew {
			p.ordinals.Store(socket.RemoteAddr().String(), p.opened.Add(1))
		} else if state == http.StateClosed {
			p.closed.Add(1)
		}
	}
	p.Start()
	p.address = p.Listener.Addr().String()
	t.Cleanup(p.kill)
	return p
}

func (p *proxy) kill() {
	p.Listener.Close()
	p.CloseClientConnections()
}

// inject applies the fault to the requests whose "METHOD URL" contains the pattern. Nil heals.
func (p *proxy) inject(pattern string, chosen fault) {
	var filtered fault = func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if chosen != nil && strings.Contains(r.Method+" "+r.URL.String(), pattern) {
			chosen(w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}
	p.fault.Store(&filtered)
}

// dropConnections silences the open connections, like a firewall that has lost its state. New ones work.
func (p *proxy) dropConnections() {
	last := p.opened.Load()
	p.inject("", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if ordinal, _ := p.ordinals.Load(r.RemoteAddr); ordinal.(int32) <= last {
			silence(w, r, forward)
		}
		forward.ServeHTTP(w, r)
	})
}

func silence(_ http.ResponseWriter, r *http.Request, _ http.Handler) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
	panic(http.ErrAbortHandler)
}

func loseResponse(_ http.ResponseWriter, r *http.Request, forward http.Handler) {
	forward.ServeHTTP(httptest.NewRecorder(), r)
	panic(http.ErrAbortHandler)
}

// poseAsMember makes the response name the cluster that the client expects, or none yet.
func poseAsMember(w http.ResponseWriter, r *http.Request) {
	if w.Header().Set("Coord-Cluster", "0"); r.Header.Get("Coord-Cluster") != "" {
		w.Header().Set("Coord-Cluster", r.Header.Get("Coord-Cluster"))
	}
}

// refuse responds as a member would.
func refuse(status int, code string) fault {
	return func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		poseAsMember(w, r)
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"status":%d,"code":%q,"message":"injected","outcome":"notApplied"}`, status, code)
	}
}

// inTurn applies each fault to one request, and then none.
func inTurn(faults ...fault) fault {
	var count atomic.Int32
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if next := int(count.Add(1)) - 1; next < len(faults) {
			faults[next](w, r, forward)
		} else {
			forward.ServeHTTP(w, r)
		}
	}
}

// ask sends a request to the shared member, and returns the response's body.
func ask(method, target string) string {
	request := must(http.NewRequest(method, "http://"+shared+"/v1/"+target, nil))
	request.Close = true
	response := must(http.DefaultClient.Do(request))
	defer response.Body.Close()
	return string(must(io.ReadAll(response.Body)))
}
