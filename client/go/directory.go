package coord

// The choice of an address. All requests go to one address until it fails, and then to the best of
// those that have ever responded. That may be the same one: an address can be a balancer, where one
// request says nothing about the next. So a retry does not depend on a survey (survey.go).

import (
	"context"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// For this long after a failure, a successful probe does not restore an address's rank.
	quarantine = 3 * time.Second
	// An address that leaves a probe unanswered for this long comes last.
	silentAfter = time.Second
	// After this many refusals in a row, it is not just one member behind a balancer that refuses.
	refusalsMax = 5
)

// Its times are by uptime, and 0 means never.
type directory struct {
	client     *Client
	configured []string

	mu      sync.Mutex
	origin  *view             // decided the cluster; nil until then, and never replaced
	targets []*target         // the configured and the listed addresses
	chosen  *target           // set with origin
	roams   bool              // addresses that are not configured may be chosen
	listed  map[string]string // the members' endpoints, by id
	changed chan struct{}     // closed and replaced when a probe ends

	firstViewAt time.Duration
	refusal     *Error // for the calls that were waiting in pick at refusedAt
	refusedAt   time.Duration

	olderAt time.Duration // see greets
}

// A target is what is known of one address, under the directory's mutex.
type target struct {
	address  string
	seen     *view         // by the last successful probe
	checks   bool          // a probe has met a member that checks clusterHeader
	err      *Error        // of the last attempt or probe
	refusals int           // errors in a row that are not transient
	failedAt time.Duration // of an attempt
	wroteAt  time.Duration // the last success that took a quorum

	probeFailed bool          // and nothing has succeeded since
	askedAt     time.Duration // the start of the first probe since the last result
	resultOf    time.Duration // the start of the newest probe that has ended
	nextProbe   time.Duration
}

func newDirectory(c *Client, configured []string) *directory {
	d := &directory{client: c, configured: configured, changed: make(chan struct{})}
	for _, address := range configured {
		d.targets = append(d.targets, &target{address: address})
	}
	return d
}

// pick returns the address and the token for an attempt. It waits for probes while the cluster is
// unknown, a login is needed, or nothing accepts connections.
func (d *directory) pick(ctx context.Context) (*target, string, *Error) {
	for began := uptime(); ; {
		if err := d.client.login.refused(); err != nil {
			return nil, "", err
		}
		token, ready := d.client.login.current()
		d.mu.Lock()
		if d.origin == nil {
			d.decideCluster()
		}
		if d.refusedAt >= began {
			defer d.mu.Unlock()
			return nil, "", d.refusal.clone()
		}
		blocked := d.origin == nil || !ready || d.chosen.isDown()
		if blocked {
			d.survey(nil)
		} else if d.chosen.askedAt == 0 || d.chosen.silence() > surveyGrace {
			defer d.mu.Unlock()
			return d.chosen, token, nil
		}
		changed := d.changed
		d.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(probePause):
		case <-ctx.Done():
			if !blocked {
				return nil, "", contextError(ctx, nil)
			}
			return nil, "", contextError(ctx, d.explain())
		}
	}
}

// succeed records that a member has served a request.
func (d *directory) succeed(t *target, r *request) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t.note(nil)
	t.probeFailed = false
	if r.method != http.MethodGet {
		t.wroteAt = uptime()
	}
}

// fail records the failure of an attempt, and reports whether another can succeed.
func (d *directory) fail(t *target, sent time.Duration, err *Error) bool {
	d.mu.Lock()
	// A member that still commits is only slow. Moving all connections would add to the load.
	isSlow := err.Code == ErrDeadlineExceeded && t.wroteAt > (sent+uptime())/2
	isNews := !isSlow && sent >= t.failedAt // one fault fails all attempts in progress
	wasChosen := t == d.chosen
	if isNews {
		t.note(err)
		t.failedAt, d.roams = uptime(), true
		// Without an alternative, a probe would only take the retry's turn in a round robin.
		if d.count(func(other *target) bool { return other != t && other.seen != nil }) == 0 {
			d.survey(t)
		} else {
			d.survey(nil)
		}
		d.choose()
	}
	hopeless := d.allRefuse()
	d.mu.Unlock()
	// They may be dead too, or a balancer may have tied them to the same member.
	if isNews && wasChosen && (err.Code != ErrNoQuorum || d.mayBeBalanced()) {
		d.client.transport.CloseIdleConnections()
	}
	return err.transient || !hopeless
}

// moveOn looks for a better member than one that still serves.
func (d *directory) moveOn() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.roams = true
	d.survey(nil)
}

func (d *directory) known() *view {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.origin
}

// mayBeBalanced reports whether the chosen address may lead to more than one member.
func (d *directory) mayBeBalanced() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.chosen != nil && len(d.chosen.seen.Members) > 1 && d.chosen.seen.membersAt(d.chosen.address) != 1
}

// greets reports whether there are older members, which ignore clusterHeader. Each new connection
// must then be asked for its cluster first.
func (d *directory) greets() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.olderAt != 0
}

// noteVersion records whether a member's response had clusterHeader.
func (d *directory) noteVersion(checks bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !checks {
		d.olderAt = uptime()
	} else if d.olderAt != 0 && uptime()-d.olderAt > time.Minute {
		d.olderAt = 0
	}
}

// explain says why pick has found no address.
func (d *directory) explain() *Error {
	d.mu.Lock()
	defer d.mu.Unlock()
	code, messages := ErrUnreachable, []string(nil)
	for _, t := range d.targets {
		if t.err == nil {
			messages = append(messages, t.address+" has not responded")
		} else if !contains(messages, t.err.Message) {
			messages = append(messages, t.err.Message)
			if t.err.Code != ErrUnreachable && (t.err.transient || d.origin == nil) {
				code = t.err.Code
			}
		}
	}
	return newError(code, "%s", strings.Join(messages, "; "))
}

// The rest of this file needs the mutex.

func (d *directory) choose() {
	for _, t := range d.targets {
		if t.seen != nil && (d.roams || contains(d.configured, t.address)) && (d.chosen == nil || t.beats(d.chosen)) {
			d.chosen = t
		}
	}
}

func (d *directory) count(matches func(*target) bool) (n int) {
	for _, t := range d.targets {
		if matches(t) {
			n++
		}
	}
	return n
}

// A running client outlasts members that refuse it while others are only down.
func (d *directory) allRefuse() bool {
	return d.count(func(t *target) bool { return t.refusals < refusalsMax }) == 0
}

func (t *target) beats(other *target) bool {
	switch {
	case t.isDown() != other.isDown():
		return other.isDown()
	case t.isSuspect() != other.isSuspect():
		return other.isSuspect()
	case t.failedAt != other.failedAt:
		return t.failedAt < other.failedAt
	case t.seen.rank() != other.seen.rank():
		return t.seen.rank() > other.seen.rank()
	}
	return t.askedAt == 0 && other.askedAt != 0
}

func (t *target) note(err *Error) {
	t.err = err.clone()
	if t.refusals++; err == nil || err.transient {
		t.refusals = 0
	}
}

func (t *target) isDown() bool {
	if t.err == nil {
		return false
	}
	var failure *net.OpError
	return errors.As(t.err, &failure) && failure.Op == "dial"
}

func (t *target) isSuspect() bool { return t.probeFailed || t.silence() > silentAfter }

func (t *target) silence() time.Duration {
	if t.askedAt == 0 {
		return 0
	}
	return uptime() - t.askedAt
}
