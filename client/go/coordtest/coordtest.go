// Package coordtest runs a real one-member cluster for a test. The program is $COORDD, or else
// coordd in the PATH. It runs only on Linux, so Start skips the test on other systems.
package coordtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"
)

// For a start or a request. The machine may be busy.
const timeout = 30 * time.Second

// A Server is a member on free loopback ports. Its methods fail the test if they fail, so call them
// from the test's goroutine.
type Server struct {
	Endpoint string // for coord.Config, with IgnoreEnvironment: the variables may name a real cluster

	t       testing.TB
	flags   []string
	process *os.Process   // nil while it is stopped
	exited  chan struct{} // of the last process
}

// Start returns a server that is ready and empty. It is removed when the test ends.
func Start(t testing.TB) *Server {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("coordtest: coordd runs only on Linux")
	}
	s := &Server{t: t}
	s.Endpoint = s.reservePort()
	// At a fixed peer port, a new member would wait a second for an older cluster to dial it.
	s.flags = []string{"--data-dir", t.TempDir(), "--listen-client", s.Endpoint, "--listen-peer", "127.0.0.1:0",
		"--busy-poll-us", "0", "--storage-reserve", "0"}
	t.Cleanup(s.Stop)
	s.Resume()
	return s
}

// Stop kills the member, if it runs. Holders lose their locks within their TTL.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.Kill()
		<-s.exited
		s.process = nil
	}
}

// Resume starts a stopped member with its address and data, and waits until it is ready.
func (s *Server) Resume() {
	s.t.Helper()
	if s.process != nil {
		return
	}
	var output bytes.Buffer
	s.check("starting coordd (put it in the PATH, or name it in COORDD)", s.launch(&output))
	for deadline := time.After(timeout); s.call(http.MethodGet, "locks", nil) != nil; {
		select {
		case <-time.After(5 * time.Millisecond):
		case <-deadline:
			s.Stop()
		case <-s.exited:
			s.t.Fatalf("coordtest: coordd has not become ready:\n%s", &output)
		}
	}
}

// BreakLock takes a lock from all its holders, as an operator can. Their guards fail at once, and
// their contexts end within a quarter of the TTL. Unless the hold has a Delay, the next holder does
// not wait for them, as with --skip-delay.
func (s *Server) BreakLock(name string) {
	s.t.Helper()
	s.breakGrants("lock", name, 0)
}

// BreakElection is BreakLock for the leader of an election.
func (s *Server) BreakElection(name string) {
	s.t.Helper()
	s.breakGrants("election", name, 0)
}

// BreakShard is BreakLock for the owner of a shard. The same worker may get the shard again.
func (s *Server) BreakShard(group string, shard int) {
	s.t.Helper()
	s.breakGrants("group", group, shard)
}

func (s *Server) breakGrants(kind, name string, shard int) {
	s.t.Helper()
	action, target := fmt.Sprintf("breaking the %s %q", kind, name), kind+"s/?name="+url.QueryEscape(name)
	var shown struct {
		Holders, Workers, Shards []struct {
			Number  int
			Token   uint64
			Session string
			DelayMs int64 `json:"delay_ms"`
		}
	}
	s.check(action, s.call(http.MethodGet, target, &shown))
	delayed := map[string]bool{}
	for _, holder := range append(shown.Holders, shown.Workers...) {
		delayed[holder.Session] = holder.DelayMs > 0
	}
	if kind == "group" {
		action, target = fmt.Sprint(action, ", shard ", shard), fmt.Sprint(target, "&shard=", shard)
	}
	held := false
	for _, grant := range append(shown.Holders, shown.Shards...) {
		if grant.Number == shard && grant.Session != "" {
			held = true
			terms := fmt.Sprintf("&break&token=%d&skip_delay=%t", grant.Token, !delayed[grant.Session])
			s.check(action, s.call(http.MethodDelete, target+terms, nil))
		}
	}
	if !held {
		s.t.Fatalf("coordtest: %s: nobody holds it", action)
	}
}

func (s *Server) launch(output io.Writer) error {
	program := os.Getenv("COORDD")
	if program == "" {
		program = "coordd"
	}
	member := exec.Command(program, s.flags...)
	member.Stderr, member.Env = output, []string{}
	for _, variable := range os.Environ() {
		if !strings.HasPrefix(variable, "COORD") { // those may be the settings of a real cluster
			member.Env = append(member.Env, variable)
		}
	}
	killWithParentThread(member) // a test that times out runs no cleanup
	started, exited := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- member.Start()
		member.Wait()
		close(exited)
	}()
	err := <-started
	s.process, s.exited = member.Process, exited
	return err
}

func (s *Server) call(method, target string, result any) error {
	request, err := http.NewRequest(method, "http://"+s.Endpoint+"/v1/"+target, nil)
	if err != nil {
		return err
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: timeout}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		problem, _ := io.ReadAll(response.Body)
		return fmt.Errorf("%s: %s", response.Status, problem)
	}
	return json.NewDecoder(response.Body).Decode(&result)
}

func (s *Server) check(action string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("coordtest: %s: %v", action, err)
	}
}
