package coord

// The client's token. The password is exchanged for one on a new connection, and again whenever
// a member refuses the token.

import (
	"context"
	"net/http"
	"sync"
	"time"
)

type login struct {
	client *Client
	turn   chan struct{} // has an element while a password is being verified

	mu      sync.Mutex
	token   string
	ready   bool          // no login is needed. Without access control, one may give no token.
	renewAt time.Duration // by uptime
	// A wrong password is tried again only after a growing pause, to stay below the members' limit
	// on failed logins.
	refusal *Error
	retryAt time.Time
	pause   time.Duration
}

type loginResponse struct {
	Token string
	TTLMs int64 `json:"ttl_ms"`
}

func newLogin(c *Client) *login {
	return &login{client: c, turn: make(chan struct{}, 1), token: c.config.Token,
		ready: c.config.Token != "" || c.config.Password == ""}
}

func (l *login) current() (token string, ready bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.token, l.ready
}

// forget drops a token that a member has refused, and reports whether another can be had.
func (l *login) forget(token string) bool {
	if l.client.config.Password == "" {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.token == token {
		l.token, l.ready = "", false
	}
	return true
}

// logIn returns a token, from this connection unless another one gets it first.
func (l *login) logIn(ctx context.Context, link *connection) (string, *Error) {
	config := l.client.config
	patience, cancel := context.WithTimeout(ctx, greetTimeout)
	defer cancel()
	select {
	case l.turn <- struct{}{}:
		defer func() { <-l.turn }()
	case <-patience.Done(): // the other connection's member may have no quorum
	}
	link.SetDeadline(time.Now().Add(greetTimeout + config.Timeout))
	l.mu.Lock()
	if l.ready {
		defer l.mu.Unlock()
		return l.token, nil
	}
	if time.Now().Before(l.retryAt) {
		defer l.mu.Unlock()
		refusal := *l.refusal
		return "", &refusal
	}
	l.mu.Unlock()

	var granted loginResponse
	body := jsonBody(arguments{"user": config.User, "password": blob(config.Password)})
	r := &request{method: http.MethodPost, path: "login", body: body, sent: uptime()}
	err := link.exchange(r, "", &granted)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil {
		l.token, l.ready, l.pause = granted.Token, true, 0
		l.renewAt = r.sent + granted.renewAfter()
	} else if err.Code == ErrUnauthenticated {
		refusal := *err
		l.pause = clamp(2*l.pause, time.Second, time.Minute)
		l.refusal, l.retryAt = &refusal, time.Now().Add(l.pause)
	}
	return granted.Token, err
}

func (r loginResponse) renewAfter() time.Duration {
	if r.TTLMs == 0 { // access control is off, for now
		return refreshInterval
	}
	return time.Duration(r.TTLMs) * time.Millisecond / 3
}

// keepAlive renews the token, which using it does not.
func (l *login) keepAlive() {
	c := l.client
	if c.config.Password == "" && c.config.Token == "" {
		return
	}
	// A third of the shortest TTL. Polling also notices a new token, and the end of a suspend.
	const interval = 300 * time.Millisecond
	for pause := time.Duration(0); sleep(c.background, pause); pause = interval {
		l.mu.Lock()
		token, due := l.token, uptime() >= l.renewAt
		l.mu.Unlock()
		if token == "" || !due {
			continue
		}
		var renewed loginResponse
		r := &request{method: http.MethodPost, path: "login/renew"}
		// After a refusal, renewed is empty, which delays the next attempt.
		err := c.send(c.background, r, &renewed)
		if err != nil {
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
	if token, _ := l.current(); token != "" && token != l.client.config.Token {
		l.client.send(ctx, &request{method: http.MethodPost, path: "logout"}, nil)
	}
}
