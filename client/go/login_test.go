package coord_test

// Login files, and what the client sends where there is no TLS. Tests that set variables are not parallel.

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
	"coord.example/coord.git/client/go/coordtest"
)

const password = "only-we-know"

var secrets = regexp.MustCompile("(?i)authorization|" + password + "|" + base64.StdEncoding.EncodeToString([]byte(password)))

// A securedMember has TLS and the administrator root, who may also use the password.
type securedMember struct{ folder, address string }

func startSecured(t *testing.T) securedMember {
	m := securedMember{folder: t.TempDir()}
	for _, pki := range []string{m.folder, m.file("other")} {
		coordctl(t, "", "cert", "init", pki)
		coordctl(t, "", "cert", "issue", pki, "--member", "n1=127.0.0.1", "--user", "root,app")
	}
	m.address = startMember(t, "--tls-ca", m.file("ca.crt"), "--tls-cert", m.file("n1.crt"), "--tls-key", m.file("n1.key"),
		"--first-admin", "root", "--first-admin-password-file", write(m.folder, "password", password))
	return m
}

func (m securedMember) file(name string) string { return filepath.Join(m.folder, name) }

// text returns a login file's content. "@" in the line stands for the member's address.
func (m securedMember) text(line, parts string) string {
	text := strings.ReplaceAll(line, "@", m.address)
	for _, part := range strings.Fields(parts) {
		text += string(must(os.ReadFile(m.file(part))))
	}
	return text
}

func (m securedMember) asRoot(t *testing.T, words ...string) string {
	return coordctl(t, "", append([]string{"--endpoints", m.address, "--tls-ca", m.file("ca.crt"), "--user", "root",
		"--password-file", m.file("password")}, words...)...)
}

// tryPut returns "ok" or the error. The variables are "NAME=VALUE", and replace the shared member's address.
func tryPut(t *testing.T, config coord.Config, variables ...string) (result string) {
	t.Run("", func(t *testing.T) {
		for _, variable := range append([]string{"ENDPOINTS="}, variables...) {
			name, value, _ := strings.Cut(variable, "=")
			t.Setenv("COORDCTL_"+name, value)
		}
		client, err := coord.New(config)
		if err == nil {
			defer client.Close()
			_, err = client.Put(ctx, "by-login", nil)
		}
		if result = "ok"; err != nil {
			result = err.Error()
		}
	})
	return result
}

func includes(t *testing.T, got string, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got %q, want %q", got, pattern)
	}
}

func TestLoginFile_ThatIsMissing_IsNamed(t *testing.T) {
	includes(t, tryPut(t, coord.Config{Endpoints: shared}, "LOGIN=missing.pem"), "missing.pem: no such file")
}

func TestLoginFile_YieldsToCode_AndToSettingsBesideIt(t *testing.T) {
	m := startSecured(t)
	m.asRoot(t, "user", "add", "app", "--no-password") // without rights
	root := write(m.folder, "root.pem", m.text("endpoints = @\n", "root.key root.crt ca.crt"))
	app := write(m.folder, "app.pem", m.text("endpoints = @\n", "app.key app.crt ca.crt"))
	elsewhere := write(m.folder, "a.pem", m.text("endpoints = a/b\n", "app.key app.crt other/ca.crt"))
	ca, cert, key, token := m.file("ca.crt"), m.file("app.crt"), m.file("app.key"), m.asRoot(t, "login")
	own := &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(cert, key))}}
	trusted := &tls.Config{RootCAs: x509.NewCertPool()}
	trusted.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca)))
	const asRoot, asApp = "^ok", "permissionDenied"
	for _, test := range []struct {
		config          coord.Config
		variables, want string
	}{
		{coord.Config{Login: app}, "ENDPOINTS=a/b|LOGIN=a|TLS=a|TLS_CA=a|TLS_CERT=a|USER=root|PASSWORD=" + password, asApp},
		{coord.Config{Login: app}, "TOKEN=" + token, asApp},
		{coord.Config{Login: root, IgnoreEnvironment: true, Timeout: 20 * time.Second}, "LOGIN=" + app, asRoot},
		{coord.Config{CertFile: cert, KeyFile: key}, "LOGIN=" + root, asApp},
		{coord.Config{Endpoints: m.address, CAFile: ca, CertFile: cert, KeyFile: key}, "LOGIN=missing", asApp},
		{coord.Config{TLS: own, CAFile: ca}, "LOGIN=" + root, asApp},
		{coord.Config{TLS: trusted}, "LOGIN=" + root, "unauthenticated"},
		{coord.Config{TLS: &tls.Config{}}, "LOGIN=" + root, "unknown authority"},
		{coord.Config{Login: root, TLS: &tls.Config{MinVersion: tls.VersionTLS13}}, "TLS=", asRoot},
		{coord.Config{Endpoints: shared}, "LOGIN=", asRoot},
		{coord.Config{Login: elsewhere, Endpoints: m.address, CAFile: ca, User: "root", Password: password}, "TLS=", asRoot},
		{coord.Config{Login: elsewhere, Endpoints: m.address, TLS: trusted}, "TLS=", asApp},
		{coord.Config{}, "LOGIN=" + elsewhere + "|ENDPOINTS=" + m.address + "|TLS_CA=" + ca + "|TOKEN=" + token, asRoot},
		{coord.Config{Login: root, CertFile: cert, KeyFile: key}, "TLS=", "not both"},
		{coord.Config{Login: root, TLS: own}, "TLS=", "not both"},
		{coord.Config{}, "LOGIN=" + root + "|TLS_CERT=" + cert + "|TLS_KEY=" + key, "not both"},
	} {
		includes(t, tryPut(t, test.config, strings.Split(test.variables, "|")...), test.want)
	}
}

func TestLoginFile_IsReadAgain_WhenItIsRenewed(t *testing.T) {
	t.Parallel()
	m := startSecured(t)
	client := connect(t, coord.Config{Login: write(m.folder, "a.pem", m.text("endpoints = @\n", "root.key root.crt other/ca.crt"))})
	matches(t, failure(client.Put(ctx, "a", nil)), coord.ErrTLS)
	write(m.folder, "a.pem", m.text("endpoints = @\n", "root.key root.crt ca.crt"))
	eventually(t, "it connects", func() bool { return failure(client.Put(ctx, "a", nil)) == nil })
}

func TestLoginFiles_OfInitAndUserAdd_Work(t *testing.T) {
	m := securedMember{folder: t.TempDir()}
	run := func(words string) error {
		command := exec.Command(must(filepath.Abs(program("coordctl"))), strings.Fields(words)...)
		command.Dir = m.folder
		if output, err := command.CombinedOutput(); err != nil {
			return fmt.Errorf("coordctl %s: %s", words, output)
		}
		return nil
	}
	matches(t, run("init n1="+shared), nil)
	m.address = startMember(t, "--tls-ca", m.file("n1.pem"), "--tls-cert", m.file("n1.pem"), "--tls-key", m.file("n1.pem"),
		"--first-admin", "root")
	t.Setenv("COORDCTL_LOGIN", m.file("root.pem"))
	t.Setenv("COORDCTL_ENDPOINTS", m.address)
	eventually(t, "root is let in", func() bool { return run("user list") == nil })
	matches(t, failure(connect(t, coord.Config{}).Put(ctx, "a", nil)), nil)
	matches(t, run("--endpoints "+m.address+" user add billing --role billing --login billing.pem"), nil)
	includes(t, tryPut(t, coord.Config{Login: m.file("billing.pem")}), "billing.*permissionDenied")
	matches(t, run("role allow billing read,write by-login --key"), nil)
	includes(t, tryPut(t, coord.Config{}, "LOGIN="+m.file("billing.pem")), "^ok")
}

func TestCoordtest_IgnoresTheDevelopersLogin(t *testing.T) {
	t.Setenv("COORDCTL_LOGIN", "missing.pem")
	server := coordtest.Start(t)
	must(connect(t, coord.Config{Endpoints: server.Endpoint, IgnoreEnvironment: true, Timeout: 20 * time.Second}).Lock(ctx, "l"))
	server.BreakLock("l")
}

// A recorder is a relay that keeps the bytes of all requests.
type recorder struct {
	address string

	mu                 sync.Mutex
	sent, beforeAnswer string
	answered           bool // by a member
}

type writerFunc func([]byte)

func (f writerFunc) Write(data []byte) (int, error) { f(data); return len(data), nil }

func startRecorder(t *testing.T, target string) *recorder {
	listener := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { listener.Close() })
	r := &recorder{address: listener.Addr().String()}
	relay := func(to, from net.Conn, isRequest bool) {
		defer to.Close()
		io.Copy(to, io.TeeReader(from, writerFunc(func(data []byte) {
			r.mu.Lock()
			defer r.mu.Unlock()
			if !isRequest {
				r.answered = r.answered || strings.Contains(string(data), "\r\nCoord-Cluster: ")
			} else if r.sent += string(data); !r.answered {
				r.beforeAnswer = r.sent
			}
		})))
	}
	go func() {
		for near, err := listener.Accept(); err == nil; near, err = listener.Accept() {
			if far, err := net.Dial("tcp", target); err != nil {
				near.Close()
			} else {
				go relay(far, near, true)
				go relay(near, far, false)
			}
		}
	}()
	return r
}

func (r *recorder) requests() (all, beforeAnswer string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sent, r.beforeAnswer
}

// awaitRequests fails if a secret has preceded a member's answer, and returns all requests.
func (r *recorder) awaitRequests(t *testing.T, count int) string {
	t.Helper()
	eventually(t, "the requests have passed", func() bool { all, _ := r.requests(); return strings.Count(all, " HTTP/1.1\r\n") >= count })
	all, beforeAnswer := r.requests()
	equal(t, secrets.FindString(beforeAnswer), "")
	return all
}

func TestWithoutTLS_NoSecretGoesToAPortWithTLS_OrToAProxysPage(t *testing.T) {
	t.Parallel()
	withTLS, proxy := startSecured(t).address, startProxy(t, shared)
	var passed atomic.Int32
	for _, config := range []coord.Config{{User: "root", Password: password}, {Token: "token"}} {
		relay := startRecorder(t, withTLS)
		config.Endpoints, config.ErrorLog = relay.address, quiet
		includes(t, fmt.Sprint(failure(connect(t, config).Get(ctx, "a"))), "accepts only TLS.*COORDCTL_LOGIN.*COORDCTL_TLS_CA")
		equal(t, secrets.FindString(relay.awaitRequests(t, 2)), "")

		proxy.inject("", pages(&passed))
		relay = startRecorder(t, proxy.address)
		config.Endpoints = relay.address
		matches(t, failure(connect(t, config).Put(ctx, t.Name(), nil)), nil)
		includes(t, relay.awaitRequests(t, 11), secrets.String())
	}
}

func TestWithoutTLS_EachAddress_AnswersForItself(t *testing.T) {
	t.Parallel()
	file, withTLS := write(t.TempDir(), "password", password), startSecured(t).address
	member := startMember(t, "--first-admin", "root", "--first-admin-password-file", file)
	token := coordctl(t, "", "--endpoints", member, "--user", "root", "--password-file", file, "login")
	for _, config := range []coord.Config{{User: "root", Password: password}, {Token: token}} {
		proxy, second, third := startProxy(t, member), startRecorder(t, member), startRecorder(t, withTLS)
		proxy.inject("/v1/members", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
			response := httptest.NewRecorder()
			forward.ServeHTTP(response, r)
			w.Header().Set("Coord-Cluster", response.Header().Get("Coord-Cluster"))
			w.WriteHeader(response.Code)
			listed := fmt.Sprintf(`"members":[{"id":"2","endpoint":%q},{"id":"3","endpoint":%q},`, second.address, third.address)
			io.WriteString(w, strings.Replace(response.Body.String(), `"members":[`, listed, 1))
		})
		first := startRecorder(t, proxy.address)
		config.Endpoints = first.address
		client := connect(t, config)
		must(client.Lock(ctx, first.address))
		must(client.Watch(ctx, coord.Key("a")))
		for _, relay := range []*recorder{first, second} {
			includes(t, relay.awaitRequests(t, 2), "^GET /v1/login")
			eventually(t, "the token follows", func() bool { all, _ := relay.requests(); return secrets.MatchString(all) })
			relay.awaitRequests(t, 2)
		}
		equal(t, secrets.FindString(third.awaitRequests(t, 1)), "")
	}
	for _, config := range []coord.Config{{User: "root", Password: password}, {Token: token}} {
		proxy := startProxy(t, member)
		proxy.inject("GET /v1/login", page(403, "<html>"))
		config.Endpoints, config.Stay = proxy.address, true
		matches(t, failure(connect(t, config).Put(ctx, "through-a-filter", nil)), nil)
	}
	relay := startRecorder(t, shared)
	must(connect(t, coord.Config{Endpoints: relay.address}).Put(ctx, t.Name(), nil))
	includes(t, relay.awaitRequests(t, 1), "^GET /v1/members") // without credentials
}

func TestClose_LogsOutOnce(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, startMember(t, "--first-admin", "root", "--first-admin-password-file", write(t.TempDir(), "password", password)))
	var logouts atomic.Int32
	proxy.inject("POST /v1/logout", counted(&logouts, forwardIt))
	client := connect(t, coord.Config{Endpoints: proxy.address, Stay: true, User: "root", Password: password})
	must(client.Put(ctx, "a", nil))
	client.Close()
	equal(t, logouts.Load(), 1)
}
