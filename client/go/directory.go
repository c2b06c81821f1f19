package coord

// The choice of an address and a connection. All requests go to one address until it fails, and then
// to the best of those that have ever responded, over a connection that is open already (standby.go).
// That may be the same address: it can be a balancer, where one request says nothing about the next.
// A rival (rivals.go) goes to the next address without waiting for a failure.

import (
	"context"
	"crypto/tls"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// An address that leaves a probe or an attempt to connect unanswered for this long comes last.
	silentAfter = time.Second
	// How long a rival waits for a new connection before it takes one that may be dead.
	replacementGrace = 50 * time.Millisecond
	// After this many refusals in a row, it is not just one member behind a balancer that refuses.
	refusalsMax = 5
	// After this long with responses only from another cluster, the client's own counts as replaced.
	replacedAfter = 30 * time.Second
)

// Its times are by uptime, and 0 means never.
type directory struct {
	client     *Client
	configured []string
	home       *target // with Config.Stay: drawn from the configured ones, and preferred instead of the leader

	mu      sync.Mutex
	origin  *view             // decided the cluster; nil until then, and never replaced
	targets []*target         // the configured and the listed addresses; shuffled once origin is set
	chosen  *target           // set with origin
	roams   bool              // addresses that are not configured may be chosen
	listed  map[string]string // the members' endpoints, by id
	leader  string            // by the last view that named one
	waiting int               // requests in take
	changed chan struct{}     // closed and replaced when they may go on

	firstViewAt time.Duration
	refusal     *Error // for the calls that were waiting in take at refusedAt
	refusedAt   time.Duration

	// The first and the last of the responses from another cluster since the last from the origin's.
	foreignSince, foreignAt time.Duration

	standby
	follower
}

// A target is what is known of one address, under the directory's mutex.
type target struct {
	address  string
	seen     *view  // by the last successful probe
	isMember bool   // the last member that responded there was not another cluster's
	draining bool   // by the last response: its connections will soon be closed
	err      *Error // of the last attempt or probe
	refusals int    // errors in a row that are not transient

	failingSince time.Duration // the first of the errors in a row
	failedAt     time.Duration // the last failure; it outlasts successes, until a probe clears it
	servedAt     time.Duration // the last success
	askedAt      time.Duration // since when it owes the response to a probe or an attempt to connect

	open      int           // connections, idle or in use
	renewing  int           // those in use for a renewal, which will soon be idle again
	idle      []*connection // the one to take next comes last
	preparing []*connection // connecting or greeting
	opened    int           // connections since the last failure
	dialedAt  time.Duration // the start of the last attempt to connect
	nextProbe time.Duration
}

func newDirectory(c *Client, configured []string) *directory {
	d := &directory{client: c, configured: configured, changed: make(chan struct{})}
	for _, address := range configured {
		d.targets = append(d.targets, &target{address: address})
	}
	return d
}

// take returns the connection and the token for an attempt, or nothing once an earlier attempt of
// the contest may have ended. The connection must be given to release.
func (d *directory) take(ctx context.Context, r *request, v *contest) (*connection, string, *Error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.waiting++
	defer func() { d.waiting-- }()
	for began := uptime(); len(v.wake) == 0; {
		if err := d.client.login.refused(); err != nil {
			return nil, "", err
		}
		token, ready := d.client.login.current()
		if d.origin == nil {
			d.decideCluster()
		}
		switch {
		case d.refusedAt >= began:
			return nil, "", d.refusal.clone()
		case ctx.Err() != nil:
			return nil, "", d.explain(ready)
		case d.origin == nil || !ready:
			d.survey(func(t *target) bool { return d.origin != nil || t.seen == nil })
		default:
			if link := d.find(r, v, uptime()-began); link != nil {
				if link.renews = r.renews; link.renews {
					link.target.renewing++
				}
				return link, token, nil
			}
		}
		// Pauses and graces end without a signal.
		changed, timer := d.changed, time.NewTimer(clamp((uptime()-began)/4, probePause/4, overlapAfter))
		d.mu.Unlock()
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
		d.mu.Lock()
	}
	return nil, "", nil
}

// release takes a connection back, with the failure of its member, if any. It announces the end of the
// attempt in the same step, so that the next call finds the connection, and no needless rival does.
func (d *directory) release(link *connection, failure *Error, announce func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	announce()
	if link.renews {
		link.target.renewing--
	}
	d.put(link, failure)
}

// noteReadable passes on the start of a response. An idle connection can only have ended.
func (d *directory) noteReadable(link *connection, readable chan error, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if readable <- err; link.idle && link.readable == readable {
		d.put(link.target.remove(link), nil)
	}
}

// noteResponse records what the head of any response shows.
func (d *directory) noteResponse(link *connection, response *http.Response) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t := link.target
	if isFromMember(response) {
		t.isMember = d.origin == nil || response.Header.Get(clusterHeader) == d.origin.Cluster
	}
	if t.askedAt = 0; !d.isBalanced(t) {
		link.awaitedUntil = forever // the member is only slow, and another connection would not help
	}
	if d.origin != nil && response.Header.Get(clusterHeader) == d.origin.Cluster {
		d.foreignAt = 0
		d.noteMembers(response.Header.Get("Coord-Members"))
	}
	t.draining = response.Header.Get("Coord-Draining") != ""
	if t.draining && !isTransient(response.StatusCode) { // which is for fail
		t.failedAt, d.roams = uptime(), true
		d.noteTrouble()
	}
}

// succeed records that a member has served a request.
func (d *directory) succeed(t *target) {
	d.mu.Lock()
	defer d.mu.Unlock()
	t.note(nil)
}

// fail records the failure of an attempt, and reports whether another can succeed.
func (d *directory) fail(t *target, sent time.Duration, err *Error) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	t.draining = t.draining || err.Code == errShuttingDown // the head of a stream is older than the drain
	if sent >= t.failedAt {                                // one fault fails all attempts in progress
		t.note(err)
		t.failedAt, d.roams = uptime(), true
		d.noteTrouble()
		d.rereadEndpoints()
	}
	return err.transient || !(d.noteForeign(err) || d.allRefuse())
}

// closeOutdated closes the idle connections that were made with other TLS settings.
func (d *directory) closeOutdated(current *tls.Config) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.closeIdle(func(link *connection) bool { return link.settings != current })
}

func (d *directory) known() *view {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.origin
}

// isReplaced reports whether only another cluster has responded for replacedAfter.
func (d *directory) isReplaced() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.onlyForeign()
}

// mayBeBalanced reports whether the chosen address may lead to more than one member.
func (d *directory) mayBeBalanced() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.chosen != nil && d.isBalanced(d.chosen)
}

func (d *directory) hasPlenty(t *target) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return t.open > concurrentCallsMax
}

// The rest of this file needs the mutex.

// find returns an idle connection for the request. If it returns none, one is being opened, or will be.
func (d *directory) find(r *request, v *contest, waited time.Duration) *connection {
	chosen := d.destination(v)
	from, mayConnect := chosen, v.mayConnect(r) || d.isBalanced(chosen) // a balancer may need many tries
	d.busy = d.busy || (!r.renews && !r.lasts())
	if len(chosen.idle) == 0 && (r.renews || (len(v.flights) > 0 && !r.lasts())) {
		from = d.best(func(t *target) bool { return t.isReady() && !t.isSilent() && !v.isAt(t) })
	}
	if from == nil || len(from.idle) == 0 {
		if mayConnect {
			d.connect(chosen)
		}
		return nil
	}
	isSpare := func(t *target) bool { return t != from && t.isReady() && !t.draining }
	if r.lasts() && d.shortestTTL != 0 && len(from.idle) == 1 && d.count(isSpare) == 0 {
		// The last connection is for renewals. Another member's is worth more than a second to this one.
		if other := d.best(func(t *target) bool { return t.seen != nil && t.open == 0 && !t.isDown() && !t.isSilent() }); other != nil {
			chosen = other
		}
		if r.wait <= lockPoll || uptime() >= d.calmAt { // during a long poll, renewals show a grant
			d.connect(chosen)
		}
		return nil
	}
	link := from.idle[len(from.idle)-1]
	// A firewall that has lost its state drops all connections, and there may be too many to try each.
	// A renewal's first rival is too common to show that.
	if v.isAt(from) && link.servedAt < v.silentSince() && (!r.renews || len(v.flights) > 1) {
		if d.connect(from); waited < replacementGrace {
			return nil
		}
	}
	// The next attempt gets a new connection if a balancer may have tied this one to a member that
	// fails. A proxy that responds routes each request, and the connections to a dead member end.
	doubted := d.isBalanced(from) && from.err != nil && !from.err.stranger && from.err.Code != ErrConnectionLost
	if mayConnect && (doubted || (from != chosen && from.err != nil)) {
		d.connect(chosen)
	}
	return from.remove(link)
}

// destination returns the chosen target, or for a rival the next one. If none is left, a rival goes
// to the chosen one again, because only its connection may be at fault.
func (d *directory) destination(v *contest) *target {
	if d.choose(); v.isAt(d.chosen) {
		if next := d.best(func(t *target) bool {
			return t.seen != nil && !v.isAt(t) && t.failedAt < v.silentSince() && !t.isDown() && (t.isReady() || !t.isSilent())
		}); next != nil {
			return next
		}
	}
	if d.chosen.err != nil || v.isAt(d.chosen) { // so all have failed that can be chosen
		d.rereadEndpoints()
		d.survey(func(t *target) bool {
			return t != d.chosen && (t.seen == nil || t.isSilent()) && (t.open == 0 || len(t.idle) > 0)
		})
	}
	return d.chosen
}

// put makes a connection idle, or forgets it if it has ended or is of no more use.
func (d *directory) put(link *connection, failure *Error) {
	t, lost := link.target, len(link.readable) > 0 || (link.socket == nil && failure != nil)
	switch {
	case lost || link.socket == nil || d.client.background.Err() != nil || !contains(d.targets, t) || (failure != nil && d.condemns(failure)):
		link.close()
		if t.open--; lost && t.open == 0 {
			t.failedAt, t.opened = uptime(), 0
		}
		if lost && d.count(func(t *target) bool { return t.open > 0 }) == 0 {
			d.crowdedUntil = uptime() + clamp(d.shortestTTL*2/3, 0, calmPauseMax)
		}
		if lost {
			d.noteTrouble()
		}
	case failure != nil:
		link.idle, t.idle = true, append([]*connection{link}, t.idle...)
	default:
		link.idle, link.servedAt, t.idle = true, uptime(), append(t.idle, link)
	}
	d.signal()
}

// condemns reports whether a failure will recur on its connection, which has a fixed peer and certificate.
// A certificate from a file keeps its connection until the file changes: see finish.
func (d *directory) condemns(failure *Error) bool {
	config := d.client.config
	return failure.Code == ErrWrongCluster || (failure.Code == ErrUnauthenticated && config.byCertificate() && config.CertFile == "")
}

func (d *directory) signal() {
	if d.waiting > 0 {
		close(d.changed)
		d.changed = make(chan struct{})
	}
}

// explain says why take has found no connection in time.
func (d *directory) explain(loggedIn bool) *Error {
	for _, t := range d.targets { // the call may have spent all its time at an address that is silent
		if t.err != nil && t.err.Code == ErrWrongCluster && d.onlyForeign() {
			return t.err.clone()
		}
	}
	if loggedIn && d.origin != nil && d.chosen.err == nil {
		return &Error{Code: ErrDeadlineExceeded, Outcome: NotApplied, Message: "the call timed out", transient: true}
	}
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
	return &Error{Code: code, Outcome: NotApplied, Message: strings.Join(messages, "; "), transient: true}
}

func (d *directory) choose() {
	d.roams = d.roams || (d.chosen != nil && (d.chosen.isDown() || d.chosen.isSilent()))
	if best := d.best(d.mayChoose); d.chosen == nil || d.beats(best, d.chosen) {
		d.chosen = best
	}
}

func (d *directory) mayChoose(t *target) bool {
	return t.seen != nil && (d.roams || contains(d.configured, t.address))
}

// best returns nil if no target matches.
func (d *directory) best(matches func(*target) bool) (best *target) {
	for _, t := range d.targets {
		if matches(t) && (best == nil || d.beats(t, best)) {
			best = t
		}
	}
	return best
}

func (d *directory) beats(t, other *target) bool {
	switch {
	case t == other:
		return false
	case t.isDown() != other.isDown():
		return other.isDown()
	case t.isSilent() != other.isSilent():
		return other.isSilent()
	case t.failedAt != other.failedAt:
		return t.failedAt < other.failedAt
	case (t.open == 0) != (other.open == 0):
		return other.open == 0
	}
	return d.rank(t) > d.rank(other)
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

// noteForeign records an error from another cluster, and reports whether waiting is futile. After a
// restore, an address that stays dead must not keep the client waiting for the old cluster.
func (d *directory) noteForeign(err *Error) bool {
	if err.Code != ErrWrongCluster {
		return false
	}
	now := uptime()
	if d.foreignAt == 0 || now-d.foreignAt > replacedAfter { // a total outage shows nothing
		d.foreignSince = now
	}
	d.foreignAt = now
	return d.onlyForeign()
}

func (d *directory) onlyForeign() bool {
	now := uptime()
	// An idle client may not have asked its own members at all.
	mayServe := func(t *target) bool {
		return (t.failingSince == 0 || now-t.failingSince < replacedAfter) && t.silence() < replacedAfter
	}
	return d.foreignAt != 0 && now-d.foreignSince >= replacedAfter && d.count(mayServe) == 0
}

func (d *directory) isBalanced(t *target) bool {
	if t.seen == nil {
		return len(d.targets) == 1
	}
	return len(t.seen.Members) > 1 && t.seen.membersAt(t.address) != 1
}

func (t *target) note(err *Error) {
	t.err = err.clone()
	if t.refusals++; err == nil || err.transient {
		t.refusals = 0
	}
	if err == nil {
		t.failingSince, t.nextProbe, t.servedAt = 0, 0, uptime()
	} else if t.opened = 0; t.failingSince == 0 {
		t.failingSince = uptime()
	}
}

func (t *target) remove(link *connection) *connection {
	link.idle, t.idle = false, without(t.idle, link)
	return link
}

func (t *target) isReady() bool { return t.seen != nil && len(t.idle) > 0 }

// isDown reports whether the target can get no connection until its pause ends.
func (t *target) isDown() bool { return t.open+len(t.preparing) == 0 && uptime() < t.nextProbe }

func (t *target) isSilent() bool { return t.silence() >= silentAfter }

func (t *target) silence() time.Duration {
	if t.askedAt == 0 {
		return 0
	}
	return uptime() - t.askedAt
}
