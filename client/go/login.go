package coord

// The client's token. The password is exchanged for one in the greeting of a connection, and again whenever
// a member refuses the token.

import (
	"context"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const refusedPauseMax = 5 * time.Second

type login struct {
	client *Client
	file   string // has the password; may be empty
	// A file with "CURRENT ORIGINAL", in which coordctl replaces the token of its command; may be empty.
	tokenUpdates string
	// By uptime, the first refusal of the certificate since a request was served; 0 if there is none.
	certificateRefusedAt atomic.Int64

	mu       sync.Mutex
	password string
	token    string
	ready    bool          // no login is needed. Without access control, one may give no token.
	renewAt  time.Duration // by uptime
	// A wrong password is tried again only after a growing pause, to stay below the members' limit
	// on failed logins.
	refusal               *Error
	refusedSince, retryAt time.Time

	running   int           // logins in progress
	startedAt time.Time     // of the last one
	ended     chan struct{} // closed and replaced when one ends
}

type loginResponse struct {
	Token string
	TTLMs int64 `json:"ttl_ms"`
}

func newLogin(c *Client, file string) *login {
	l := &login{client: c, file: file, password: c.config.Password, token: c.config.Token, ended: make(chan struct{}),
		ready: c.config.Token != "" || c.config.Password == ""}
	if !c.config.IgnoreEnvironment && c.config.Login == "" {
		l.tokenUpdates = os.Getenv("COORDCTL_TOKEN_UPDATES")
	}
	return l
}

func (l *login) current() (token string, ready bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.token, l.ready
}

// forget drops a token that a member has refused, and reports whether another can be had.
func (l *login) forget(token string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.client.config.Password == "" {
		content, _ := os.ReadFile(l.tokenUpdates)
		if tokens := strings.Fields(string(content)); len(tokens) == 2 && tokens[1] == l.client.config.Token {
			l.token = tokens[0]
		}
		return l.token != token
	}
	if l.token == token {
		l.token, l.ready = "", false
	}
	return true
}

// mayRecover reports whether a file can replace refused credentials.
func (l *login) mayRecover() bool {
	if config := l.client.config; config.byCertificate() {
		return config.CertFile != "" || config.TLS.GetClientCertificate != nil
	} else if config.Password == "" {
		return l.tokenUpdates != ""
	}
	return l.file != ""
}

// pauseAfterRefusal returns a quarter of the time for which the certificate has been refused.
func (l *login) pauseAfterRefusal(r *request) time.Duration {
	l.certificateRefusedAt.CompareAndSwap(0, int64(uptime()))
	longest := refusedPauseMax
	if r.renews && r.timers != nil {
		longest = r.timers.rivalAfter
	}
	return clamp((uptime()-time.Duration(l.certificateRefusedAt.Load()))/4, 0, longest)
}

// refused returns the last refusal during its pause, unless the file has another password by now.
func (l *login) refused() *Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	// A newer signed token is valid at once, and the old one has probably expired.
	if l.file != "" && (l.refusal != nil || (!l.ready && strings.HasPrefix(l.password, "eyJ") && isRegularFile(l.file))) {
		if password, err := readPasswordFile(l.file); err == nil && password != l.password {
			l.password, l.refusal = password, nil
		}
	}
	if l.refusal == nil || time.Now().After(l.retryAt) {
		return nil
	}
	return l.refusal.clone()
}

// isRegularFile is false for a pipe, which would block if it were opened again.
func isRegularFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

// logIn returns a token, from this connection unless another one gets it first.
func (l *login) logIn(ctx context.Context, link *connection) (string, *Error) {
	for {
		if token, ready := l.current(); ready {
			return token, nil
		}
		if err := l.refused(); err != nil {
			return "", err
		}
		password, ended := l.takeTurn()
		if ended == nil {
			if err := l.try(ctx, link, password); err != nil && err.Code != ErrUnauthenticated {
				return "", err
			}
			continue
		}
		select {
		case <-ended:
		case <-time.After(overlapAfter / 4):
		case <-ctx.Done():
			return "", networkError(ErrUnreachable, link.target.address, ctx.Err())
		}
	}
}

// Each login costs a member a hash, so one joins others only if their members may be hung.
// Without a turn, it returns what to wait for.
func (l *login) takeTurn() (password string, ended chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ready || time.Since(l.startedAt) < time.Duration(l.running)*overlapAfter {
		return "", l.ended
	}
	l.running, l.startedAt = l.running+1, time.Now()
	return l.password, nil
}

// try ends the turn.
func (l *login) try(ctx context.Context, link *connection, password string) *Error {
	var granted loginResponse
	body := jsonBody(arguments{"user": l.client.config.User, "password": blob(password)})
	r := &request{method: http.MethodPost, path: "login", body: body, sent: uptime()}
	err := link.exchange(ctx, r, "", &granted)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.running--
	close(l.ended)
	l.ended = make(chan struct{})
	switch {
	case l.ready:
	case err == nil:
		l.token, l.ready, l.refusal = granted.Token, true, nil
		l.renewAt = r.sent + granted.renewAfter()
	case err.Code == ErrUnauthenticated && password == l.password:
		if l.refusal == nil {
			l.refusedSince = time.Now()
		}
		l.refusal = err.clone()
		l.retryAt = time.Now().Add(clamp(time.Since(l.refusedSince)/4, time.Second, time.Minute))
	}
	return err
}

func (r loginResponse) renewAfter() time.Duration {
	if r.TTLMs == 0 { // access control is off, for now
		return 10 * time.Second
	}
	return time.Duration(r.TTLMs) * time.Millisecond / 3
}

// keepAlive renews the token, which using it does not.
func (l *login) keepAlive() {
	c := l.client
	if c.config.Password == "" && c.config.Token == "" {
		return
	}
	for pause := time.Duration(0); sleep(c.background, pause); {
		l.mu.Lock()
		token, left := l.token, l.renewAt-uptime()
		l.mu.Unlock()
		// At least a third of the shortest TTL. Polling notices a new token, and the end of a suspend.
		if pause = clamp(left, 300*time.Millisecond, 3*time.Second); token == "" || left > 0 {
			continue
		}
		var renewed loginResponse
		r := &request{method: http.MethodPost, path: "login/renew"}
		// After a refusal, renewed is empty, which delays the next attempt.
		err := c.send(c.background, r, &renewed)
		if err != nil && err.isLocal() {
			continue
		} else if err != nil {
			r.sent = uptime()
		}
		l.mu.Lock()
		if l.token == token {
			l.renewAt = r.sent + renewed.renewAfter()
		}
		l.mu.Unlock()
	}
}

// logOut ends a token that only this client knows. One that is left expires.
func (l *login) logOut(ctx context.Context) {
	if token, _ := l.current(); token != "" && token != l.client.config.Token && l.client.config.Password != "" {
		l.client.send(ctx, &request{method: http.MethodPost, path: "logout"}, nil)
	}
}
