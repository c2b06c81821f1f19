package coord

// HTTP/1.1 on one socket. net/http's Transport does not fit a fleet: it closes the connection of a
// request that times out, dials once for each waiting request, and hides which connections are ready.

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"net/http"
	"time"
)

// The limit for connecting and greeting, and for a response that is overdue, on top of
// Config.Timeout. Callers do not wait for its end.
const connectTimeout = 5 * time.Second

// A connection has one user at a time. While it is idle, that is the directory.
type connection struct {
	client *Client
	target *target

	socket   net.Conn    // nil after a failure, and after "Connection: close"
	settings *tls.Config // the socket's are at least as new
	reader   *bufio.Reader
	room     *io.LimitedReader // between the two; net/http does not limit a head
	readable chan error        // gets a value when a response begins or the socket fails

	// Under the directory's mutex.
	idle         bool
	renews       bool          // it is in use for a renewal
	servedAt     time.Duration // when it was opened, or last had a response that was no failure
	probedAt     time.Duration
	awaitedUntil time.Duration // until when it holds back other attempts to connect
}

func (link *connection) open(ctx context.Context) (err *Error) {
	if link.socket == nil {
		link.settings = link.client.dialer.currentTLS()
		if link.socket, err = link.client.dialer.dial(ctx, link.target.address); err == nil {
			link.room = &io.LimitedReader{R: link.socket}
			link.reader, link.readable = bufio.NewReader(link.room), make(chan error, 1)
			link.listen()
		}
	}
	return err
}

// listen waits in the background for the next response, or for the end of an idle connection.
func (link *connection) listen() {
	socket, reader, readable := link.socket, link.reader, link.readable
	socket.SetDeadline(time.Time{})
	link.room.N = headBytesMax
	go func() {
		err := awaitFinalResponse(reader)
		socket.SetWriteDeadline(time.Now()) // a member may refuse a body without reading it
		link.client.directory.noteReadable(link, readable, err)
	}()
}

// awaitFinalResponse skips a proxy's 1xx responses. They can come long before the member's, and while
// the request is being sent, so they must not start the limits of a response.
func awaitFinalResponse(reader *bufio.Reader) error {
	for {
		start, err := reader.Peek(len("HTTP/1.1 1"))
		if err != nil || !bytes.HasSuffix(start, []byte(" 1")) {
			return err
		}
		if _, err = http.ReadResponse(reader, nil); err != nil {
			return err
		}
	}
}

// close does not block. With TLS, closing writes an alert, which waits while the send buffer is full.
func (link *connection) close() {
	if link.socket != nil {
		go link.socket.Close()
		link.socket = nil
	}
}

// roundTrip has the patience for sending the request, and the lingering on top of that for the start
// of the response. The response's body fails after the given silence.
func (link *connection) roundTrip(ctx context.Context, encoded *http.Request, patience, lingering, silence time.Duration) (*http.Response, *Error) {
	timer := time.NewTimer(patience + lingering)
	defer timer.Stop()
	link.socket.SetWriteDeadline(time.Now().Add(patience))
	unsent := encoded.Write(link.socket)
	select {
	case err := <-link.readable:
		link.socket.SetReadDeadline(time.Now().Add(silence))
		var response *http.Response
		if err == nil {
			response, err = http.ReadResponse(link.reader, encoded)
		}
		if err != nil {
			link.close()
			return nil, socketError(ErrConnectionLost, link.target.address, err).inDoubt()
		}
		link.room.N = math.MaxInt64
		response.Close = response.Close || unsent != nil
		response.Body = io.NopCloser(&watchedBody{response.Body, link.socket, silence})
		return response, nil
	case <-timer.C:
	case <-ctx.Done():
	}
	link.close()
	return nil, timeoutError(link.target.address)
}

// finish reads the body, and leaves the connection ready for another request, or closed.
func (link *connection) finish(response *http.Response) ([]byte, *Error) {
	limited := &io.LimitedReader{R: response.Body, N: pageBytesMax}
	if isFromMember(response) {
		limited.N = bodyBytesMax
	}
	buffer := bytes.NewBuffer(make([]byte, 0, clamp(response.ContentLength, 0, limited.N)+bytes.MinRead))
	_, err := buffer.ReadFrom(limited)
	body := buffer.Bytes()
	isJSON := response.StatusCode >= 300 || response.Request.Header.Get("Accept") != bareType
	if err != nil || response.Close || limited.N == 0 {
		link.close()
	} else {
		link.listen()
	}
	if err != nil {
		return nil, networkError(ErrConnectionLost, link.target.address, err).inDoubt()
	} else if isFromMember(response) && (limited.N == 0 || (isJSON && isTooLarge(body))) {
		return nil, tooLargeError(link.target.address).inDoubt()
	}
	refusal := refusalIn(link.target.address, response, body)
	if c := link.client; refusal != nil && refusal.Code == ErrUnauthenticated && c.config.byCertificate() {
		if current := c.dialer.currentTLS(); current != link.settings { // a new connection has another certificate
			link.close()
			c.directory.closeOutdated(current)
			refusal.transient = true
		}
	}
	return body, refusal
}

// greet asks for the member list, which shows that the member is alive, accepts this client, and
// belongs to the right cluster. It also logs in if the client must. The password, and without TLS
// the token, go only to where a member has responded, which isMember says of earlier connections.
func (link *connection) greet(ctx context.Context, isMember bool) (seen *view, err *Error) {
	login, address, known := link.client.login, link.target.address, link.client.directory.known()
	seen = &view{address: address}
	members := &request{method: http.MethodGet, path: "members", query: arguments{"progress": false}}
	token, ready := login.current()
	if !isMember && (!ready || (token != "" && !link.client.config.usesTLS())) {
		// Unlike an anonymous greeting, this counts as no refusal. Unlike /livez, it passes a proxy that
		// forwards only the API.
		err = link.exchange(ctx, &request{method: http.MethodGet, path: "login"}, "", nil)
		if err != nil && err.stranger { // it may pass on only the routes that clients use
			err = link.exchange(ctx, members, "", nil)
		}
		if err != nil && (err.Code == errBadMethod || err.Code == ErrUnauthenticated) {
			err = nil
		}
	}
	if ready && err == nil {
		err = link.exchange(ctx, members, token, seen)
	}
	refused := err != nil && err.Code == ErrUnauthenticated && login.forget(token)
	if refused || (err == nil && !ready) {
		if token, err = login.logIn(ctx, link); err == nil {
			err = link.exchange(ctx, members, token, seen)
		}
	}
	switch {
	case err != nil:
		err.Outcome = NotApplied // nothing of the caller's was sent
	case seen.Cluster == "":
		err = newError(ErrUnsupported, "%s is not a member's client port", address)
		err.stranger = true
	case seen.Cluster == "0":
		err = networkError(ErrNoQuorum, address, errors.New("it has not joined a cluster yet"))
	case known != nil && seen.Cluster != known.Cluster:
		err = foreignError(seen, known)
	}
	return seen, err
}

// exchange sends a request of the greeting.
func (link *connection) exchange(ctx context.Context, r *request, token string, result any) *Error {
	if err := link.open(ctx); err != nil {
		return err
	}
	c, address := link.client, link.target.address
	encoded := r.encode(address, token, c.directory.known())
	response, err := link.roundTrip(ctx, encoded, c.lingering(), 0, silenceMax)
	if err != nil {
		if err.transient {
			err.Code = ErrUnreachable
		}
		return err
	}
	c.directory.noteResponse(link, response)
	body, err := link.finish(response)
	if err != nil {
		return err
	}
	return decode(address, response, body, result)
}

func (c *Client) lingering() time.Duration { return connectTimeout + c.config.Timeout }

// A watchedBody is a response's body whose Read fails if the member stays silent.
type watchedBody struct {
	body   io.Reader
	socket net.Conn
	limit  time.Duration
}

func (b *watchedBody) Read(into []byte) (int, error) {
	b.socket.SetReadDeadline(time.Now().Add(b.limit))
	return b.body.Read(into)
}
