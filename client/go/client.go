// Package coord is the client of Coord, a coordination service: keys, transactions, watches,
// leases, locks, elections, jobs and groups.
//
// A call is retried at other members until it succeeds, its context ends or Config.Timeout has
// passed. Writes are numbered, so a retried write applies once. A failed call returns an *Error.
// Keys and names are arbitrary bytes.
package coord

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// How long Close tries to close the sessions and to log out.
const closeTimeout = 2 * time.Second

// A Client is safe for concurrent use. Share one in a process.
type Client struct {
	config    *Config // a pointer, so that printing a Client shows no secret
	dialer    *dialer
	directory *directory
	login     *login
	pool      sessionPool
	pages     *loop         // only logs the proxy's pages that calls retry
	slots     chan struct{} // one element for each read or write in progress
	callTime  atomic.Int64  // the nanoseconds that the faster of the recent calls took
	needsJSON atomic.Bool   // a proxy has spoiled a bare value, so that Get asks for none again

	// The context of the client's own goroutines. It outlasts the callers' contexts in Close.
	background     context.Context
	stopBackground context.CancelFunc
	closeOnce      sync.Once

	// Renewals need it. Cancelling a context runs its parent's code, so that happens outside.
	mu         sync.Mutex
	calls      map[*context.CancelFunc]struct{} // of the calls and watches in progress; nil after Close
	goroutines sync.WaitGroup
}

// New returns a client, which connects on first use. It must be closed.
func New(config Config) (*Client, error) {
	passwordFile := config.passwordFile()
	endpoints, err := config.complete()
	if err != nil {
		return nil, err
	}
	settings, unreadable := config.loadTLS()
	if unreadable != nil {
		return nil, unreadable
	}
	c := &Client{
		config: &config,
		slots:  make(chan struct{}, concurrentCallsMax),
		calls:  map[*context.CancelFunc]struct{}{},
	}
	c.background, c.stopBackground = context.WithCancel(context.Background())
	c.dialer = &dialer{client: c, lookUp: net.DefaultResolver.LookupHost, settings: settings, hosts: map[string]*host{}}
	c.directory = newDirectory(c, endpoints)
	c.directory.endpointsFile = config.endpointsFile
	if config.Stay {
		shuffle(c.directory.targets)
		c.directory.home = c.directory.targets[0]
	}
	c.pages = &loop{client: c, subject: "a member's response"}
	c.login = newLogin(c, passwordFile)
	c.pool = sessionPool{client: c, open: map[*session]struct{}{}, withdrawn: map[*session]claim{},
		gathering: map[batchKey]*renewalBatch{}}
	c.spawn(c.login.keepAlive)
	return c, nil
}

// Close ends all calls and watches, and the client's goroutines. A lock that has not been released
// is lost, and left to expire, because the work under it may not have stopped yet.
func (c *Client) Close() {
	c.closeOnce.Do(func() {
		c.mu.Lock()
		calls := c.calls
		c.calls = nil
		c.mu.Unlock()
		for cancel := range calls {
			(*cancel)()
		}

		ctx, cancel := context.WithTimeout(c.background, closeTimeout)
		defer cancel()
		c.pool.close(ctx)
		c.login.logOut(ctx)

		c.mu.Lock()
		c.stopBackground()
		c.mu.Unlock()
		c.goroutines.Wait()
		c.directory.close()
	})
}

// bind derives a context that also ends when the client is closed.
func (c *Client) bind(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	c.mu.Lock()
	if c.calls == nil {
		defer cancel()
	} else {
		c.calls[&cancel] = struct{}{}
	}
	c.mu.Unlock()
	return ctx, func() {
		cancel()
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.calls, &cancel)
	}
}

// spawn starts a goroutine that Close waits for, unless Close is already waiting.
func (c *Client) spawn(task func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.background.Err() != nil {
		return
	}
	c.goroutines.Add(1)
	go func() {
		defer c.goroutines.Done()
		task()
	}()
}

// call runs a read or, if the request is not a GET, a numbered write.
func (c *Client) call(ctx context.Context, r *request, result any) *Error {
	ctx, done, err := c.admit(ctx)
	if err != nil {
		return err
	}
	defer done()
	if r.method == http.MethodGet {
		return c.send(ctx, r, result)
	}
	for {
		s, err := c.pool.take(ctx, c.config.TTL)
		if err != nil {
			return err
		}
		err = s.write(ctx, r, result)
		c.pool.put(s)
		// Another session would not recognize a write that this one has applied.
		if err == nil || err.Code != ErrSessionExpired || err.Outcome != NotApplied {
			return err
		}
	}
}

// Format prints the endpoints. Without it, fmt would read fields that other goroutines write.
func (c *Client) Format(out fmt.State, _ rune) {
	fmt.Fprintf(out, "coord.Client(%s)", c.config.Endpoints)
}
