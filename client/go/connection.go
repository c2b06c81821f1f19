package coord

// The greeting: a request for the member list on a new connection, which shows that the member is
// alive, accepts this client, and belongs to the right cluster.

import (
	"bufio"
	"context"
	"errors"
	"net"
	"net/http"
	"time"
)

// The limit for connecting and greeting, on top of Config.Timeout. Callers do not wait for its end.
const connectTimeout = 5 * time.Second

type connection struct {
	client   *Client
	address  string
	known    *view  // of the cluster, if that is decided
	checks   bool   // see target
	onChecks func() // optional; called when a response shows that

	socket net.Conn // nil before the first exchange, and after "Connection: close"
}

// A greetedSocket leads to an address that has just named the right cluster.
type greetedSocket struct{ net.Conn }

// connect opens a connection for the transport. It outlasts the attempt that asked, and then serves
// the next one: a slow member would never catch up with handshakes that keep starting again.
func (c *Client) connect(_ context.Context, _, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(c.background, connectTimeout+c.config.Timeout)
	defer cancel()
	if !c.directory.greets() {
		socket, err := c.dialer.dial(ctx, address)
		return socket, asError(err)
	}
	link := &connection{client: c, address: address, known: c.directory.known()}
	_, err := link.greet(ctx)
	if err == nil {
		err = link.open(ctx)
	}
	if err != nil {
		link.close()
		return nil, err
	}
	return greetedSocket{link.socket}, nil
}

// greet also logs in if the client must. The password goes only to where a member has responded.
func (link *connection) greet(ctx context.Context) (seen *view, err *Error) {
	login := link.client.login
	ctx, cancel := context.WithTimeout(ctx, connectTimeout+link.client.config.Timeout)
	defer cancel()
	seen = &view{address: link.address}
	token, ready := login.current()
	if ready || !link.checks {
		err = link.exchange(ctx, viewRequest(), token, seen)
	} else {
		err = link.open(ctx) // first, so that an address that is down delays no other login
	}
	refused := err != nil && err.Code == ErrUnauthenticated && login.forget(token)
	if refused || (err == nil && !ready) {
		if token, err = login.logIn(ctx, link); err == nil {
			err = link.exchange(ctx, viewRequest(), token, seen)
		}
	}
	switch {
	case err != nil:
		err.Outcome = NotApplied // nothing of the caller's was sent
	case seen.Cluster == "":
		err = newError(ErrUnsupported, "%s is not a member's client port", link.address)
		err.stranger = true
	case seen.Cluster == "0":
		err = networkError(ErrNoQuorum, link.address, errors.New("it has not joined a cluster yet"))
	case link.known != nil && seen.Cluster != link.known.Cluster:
		err = foreignError(seen, link.known)
	default:
		link.client.directory.noteVersion(link.checks)
	}
	return seen, err
}

func (link *connection) exchange(ctx context.Context, r *request, token string, result any) *Error {
	if err := link.open(ctx); err != nil {
		return err
	}
	socket, reusable := link.socket, false
	stop := onDone(ctx, func() { socket.Close() })
	defer func() {
		if stop(); !reusable || ctx.Err() != nil {
			link.close()
		}
	}()
	encoded := r.encode(ctx, link.address, token, link.known)
	if err := encoded.Write(socket); err != nil {
		return socketError(ErrUnreachable, link.address, err)
	}
	response, err := http.ReadResponse(bufio.NewReader(socket), encoded)
	if err != nil && ctx.Err() != nil {
		err = errors.New("it did not respond in time")
	}
	if err != nil {
		return socketError(ErrUnreachable, link.address, err)
	}
	if link.checks = response.Header.Get(clusterHeader) != ""; link.checks && link.onChecks != nil {
		link.onChecks()
	}
	reusable = !response.Close
	return decode(link.address, response, result)
}

func (link *connection) open(ctx context.Context) (err *Error) {
	if link.socket == nil {
		link.socket, err = link.client.dialer.dial(ctx, link.address)
	}
	return err
}

func (link *connection) close() {
	if link.socket != nil {
		link.socket.Close()
		link.socket = nil
	}
}
