package coord

// Sockets. Each new one looks up its host and reads the TLS files. If either fails, the last good
// result serves.

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math"
	"net"
	"os"
	"sync"
	"time"
)

const (
	// How long a lookup may delay connections to a host whose addresses are known.
	lookupGrace = 50 * time.Millisecond
	// After this long, a host's next address is dialled too.
	nextAddressAfter = 200 * time.Millisecond
	// The kernel's pauses between SYNs double, and starting again costs a member nothing.
	synTimeout = 2500 * time.Millisecond
)

type dialer struct {
	client *Client
	lookUp func(ctx context.Context, host string) ([]string, error)

	mu       sync.Mutex
	settings *tls.Config // nil without TLS
	parsed   [3]string   // the contents of the files that settings are from
	hosts    map[string]*host
}

type host struct {
	addresses []string
	turn      int   // each connection starts at another address, since one may be a hung member's
	err       error // of the last lookup
	// Of the lookup in progress, which outlasts the attempt that started it.
	done  chan struct{}
	began time.Time
}

func (d *dialer) dial(ctx context.Context, address string) (net.Conn, *Error) {
	name, _, err := net.SplitHostPort(address)
	var addresses []string
	if err == nil {
		addresses, err = d.resolve(ctx, name)
	}
	if err != nil {
		return nil, networkError(ErrUnreachable, address, err)
	}
	return d.dialAt(ctx, address, addresses)
}

// dialAt is dial for these addresses of the host.
func (d *dialer) dialAt(ctx context.Context, address string, addresses []string) (net.Conn, *Error) {
	name, port, _ := net.SplitHostPort(address)
	socket, err := dialAny(ctx, addresses, port)
	if err != nil {
		return nil, networkError(ErrUnreachable, address, err)
	}
	settings := d.currentTLS().Clone()
	if settings == nil {
		return socket, nil
	}
	if settings.ServerName == "" {
		settings.ServerName = name
	}
	secured := tls.Client(socket, settings)
	if err = secured.HandshakeContext(ctx); err == nil {
		return secured, nil
	}
	socket.Close()
	var broken *net.OpError
	if errors.As(err, &broken) || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || ctx.Err() != nil {
		return nil, socketError(ErrUnreachable, address, err)
	}
	return nil, newError(ErrTLS, "%s: %v", address, err)
}

// currentTLS returns the same object until the files change.
func (d *dialer) currentTLS() *tls.Config {
	config, contents := d.client.config, [3]string{}
	for i, file := range [...]string{config.CAFile, config.CertFile, config.KeyFile} {
		content, _ := os.ReadFile(file)
		contents[i] = string(content)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if contents != d.parsed {
		if settings, err := config.loadTLS(); err == nil {
			d.settings, d.parsed = settings, contents
		}
	}
	return d.settings
}

func (d *dialer) resolve(ctx context.Context, name string) ([]string, error) {
	if net.ParseIP(name) != nil {
		return []string{name}, nil
	}
	d.mu.Lock()
	h := d.hosts[name]
	if h == nil {
		h = &host{}
		if d.hosts[name] = h; d.client.config.Stay {
			h.turn = random(math.MaxInt32)
		}
	}
	if h.done == nil {
		h.done, h.began = make(chan struct{}), time.Now()
		d.client.spawn(func() { d.update(name, h) })
	}
	var graceOver <-chan time.Time
	if h.addresses != nil {
		graceOver = time.After(lookupGrace - time.Since(h.began))
	}
	done := h.done
	d.mu.Unlock()
	select {
	case <-done:
	case <-graceOver:
	case <-ctx.Done():
		return nil, errors.New("the lookup of its name has not ended")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.addresses == nil {
		return nil, h.err
	}
	first := h.turn % len(h.addresses)
	h.turn = first + 1
	return append(append([]string(nil), h.addresses[first:]...), h.addresses[:first]...), nil
}

func (d *dialer) update(name string, h *host) {
	addresses, err := d.lookUp(d.client.background, name)
	if err == nil && len(addresses) == 0 {
		err = errors.New("its name has no address")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if h.err = err; err == nil {
		h.addresses = addresses
	}
	close(h.done)
	h.done = nil
}

// dialAny returns the first socket that connects.
func dialAny(ctx context.Context, addresses []string, port string) (socket net.Conn, err error) {
	var mu sync.Mutex
	race(ctx, len(addresses), nextAddressAfter, func(ctx context.Context, i int) bool {
		opened, failure := (&net.Dialer{Timeout: synTimeout}).DialContext(ctx, "tcp", net.JoinHostPort(addresses[i], port))
		mu.Lock()
		defer mu.Unlock()
		if socket == nil {
			socket, err = opened, failure
		} else if failure == nil {
			opened.Close()
		}
		return failure == nil
	})
	return socket, err
}

func socketError(code Code, address string, cause error) *Error {
	// A TLS alert. In TLS 1.3, the one for a refused certificate comes after the handshake.
	var alert *net.OpError
	if errors.As(cause, &alert) && alert.Op == "remote error" {
		return newError(ErrTLS, "%s refuses this client's certificate or TLS settings: %v", address, alert.Err)
	}
	return networkError(code, address, cause)
}
