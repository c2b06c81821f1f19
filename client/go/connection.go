package coord

// New connections. Each begins with a request for the member list, which shows that the member is
// alive, accepts this client, and belongs to the right cluster.

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"time"
)

// The limit for connecting and receiving the member list, and again for a login.
const greetTimeout = 2 * time.Second

// A view is one member's knowledge of its cluster.
type view struct {
	Cluster, Member, Leader string
	Members                 []struct{ ID, Role, Endpoint string }
	Draining                bool

	address string // where the member was reached
}

func viewRequest() *request {
	return &request{method: http.MethodGet, path: "members", query: arguments{"progress": false}}
}

type connection struct {
	net.Conn
	address string
	reader  *bufio.Reader
}

// connect opens a connection to a member of the known cluster, and logs in if the client must.
func (c *Client) connect(ctx context.Context, address string, known *view) (net.Conn, *view, *Error) {
	settings, err := c.config.loadTLS()
	if err != nil {
		return nil, nil, err
	}
	deadline := time.Now().Add(greetTimeout)
	socket, failure := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", address)
	if failure != nil {
		return nil, nil, networkError(ErrUnreachable, address, failure)
	}
	greeted, aborted := make(chan struct{}), make(chan bool)
	go func() {
		select {
		case <-ctx.Done():
			socket.Close()
			aborted <- true
		case <-greeted:
			aborted <- false
		}
	}()
	link := &connection{Conn: socket, address: address}
	link.SetDeadline(deadline)
	seen := &view{address: address}
	if err = link.secure(settings); err == nil {
		err = c.greet(ctx, link, seen)
	}
	if err == nil && known != nil && seen.Cluster != known.Cluster {
		err = foreignError(seen, known)
	}
	close(greeted)
	if <-aborted {
		err = networkError(ErrUnreachable, address, ctx.Err())
	}
	link.SetDeadline(time.Time{})
	if err != nil {
		socket.Close()
		err.Outcome = NotApplied // nothing of the caller's was sent
		return nil, nil, err
	}
	return link.Conn, seen, nil
}

func (link *connection) secure(settings *tls.Config) *Error {
	if settings != nil {
		if settings.ServerName == "" {
			settings.ServerName, _, _ = net.SplitHostPort(link.address)
		}
		secured := tls.Client(link.Conn, settings)
		var broken *net.OpError
		if err := secured.Handshake(); errors.As(err, &broken) || errors.Is(err, io.EOF) {
			return link.failure(err)
		} else if err != nil {
			return newError(ErrTLS, "%s: %v", link.address, err)
		}
		link.Conn = secured
	}
	link.reader = bufio.NewReader(link.Conn)
	return nil
}

// The password goes only to a member that has just responded, so a hung one delays no login.
func (c *Client) greet(ctx context.Context, link *connection, seen *view) *Error {
	token, ready := c.login.current()
	err := link.exchange(viewRequest(), token, seen)
	refused := err != nil && err.Code == ErrUnauthenticated && c.login.forget(token)
	if refused || (err == nil && !ready) {
		if token, err = c.login.logIn(ctx, link); err == nil {
			err = link.exchange(viewRequest(), token, seen)
		}
	}
	if err == nil && seen.Cluster == "" {
		return newError(ErrUnsupported, "%s is not a member's client port", link.address)
	}
	if err == nil && seen.Cluster == "0" {
		return networkError(ErrNoQuorum, link.address, errors.New("it has not joined a cluster yet"))
	}
	return err
}

func (link *connection) exchange(r *request, token string, result any) *Error {
	encoded := r.encode(context.Background(), link.address, token)
	if err := encoded.Write(link); err != nil {
		return link.failure(err)
	}
	response, err := http.ReadResponse(link.reader, encoded)
	if err != nil {
		return link.failure(err)
	}
	return decode(link.address, response, result)
}

func (link *connection) failure(cause error) *Error {
	// A TLS alert. In TLS 1.3, the one for a refused certificate comes after the handshake.
	var alert *net.OpError
	if errors.As(cause, &alert) && alert.Op == "remote error" {
		return newError(ErrTLS, "%s refuses this client's certificate or TLS settings: %v", link.address, alert.Err)
	}
	return networkError(ErrUnreachable, link.address, cause)
}
