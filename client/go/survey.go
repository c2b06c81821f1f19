package coord

// Discovery, and the opening of connections. A probe greets an address, over an idle connection if
// there is one, and its connection is kept. Each result counts when it arrives, so a distant member is
// found and a silent one delays nothing.

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"time"
)

const (
	// How long a new client waits for the other endpoints once a majority has confirmed the
	// cluster; and the same before that.
	surveyGrace      = 50 * time.Millisecond
	firstSurveyGrace = 500 * time.Millisecond
	// The bounds of the pause at an address that keeps failing.
	probePause    = 50 * time.Millisecond
	probePauseMax = 2 * time.Second
	// After this long, a probe or a login gets a rival: it may have hit a balancer's hung member.
	overlapAfter = 500 * time.Millisecond
	// How long a pending dial delays one to another member: see mayDial.
	staggerMax = 2500 * time.Millisecond
)

// A view is one member's knowledge of its cluster.
type view struct {
	Cluster, Member, Leader string
	Members                 []struct{ ID, Role, Endpoint string }
	Draining                bool

	address string // where the member was reached
}

// The directory's methods in this file need the mutex.

func (d *directory) survey(matches func(*target) bool) {
	for _, t := range d.targets {
		if matches(t) {
			d.probe(t)
		}
	}
}

func (d *directory) probe(t *target) {
	switch {
	case !t.mayPrepare(1):
	case len(t.idle) > 0:
		d.prepare(t.remove(t.idle[len(t.idle)-1]), true)
	case d.mayDial(t):
		d.prepare(d.newConnection(t), true)
	}
}

// mayDial reports whether the dials of other members have had their time. If a client with a session
// has to dial, so may its whole fleet, and a further handshake would only delay the first.
func (d *directory) mayDial(t *target) bool {
	var pending, latest time.Duration
	for _, other := range d.targets {
		if other != t && other.seen != nil && other.open == 0 && len(other.preparing) > 0 && !d.isBalanced(other) {
			pending, latest = pending+1, clamp(other.dialedAt, latest, forever)
		}
	}
	stagger := clamp(d.shortestTTL/4, 0, staggerMax)
	if latest < d.crowdedUntil {
		stagger *= 2
	}
	return t.open > 0 || uptime() >= latest+pending*stagger
}

// connect opens a connection for the waiting requests. After a failure, it opens one at a time. Each
// success allows one more, or a client with many watches would take long to reach a distant member.
func (d *directory) connect(t *target) {
	if t.mayPrepare(clamp(t.opened, 1, clamp(d.waiting, 1, concurrentCallsMax))) && d.mayDial(t) {
		d.prepare(d.newConnection(t), t != d.chosen)
	}
}

func (d *directory) newConnection(t *target) *connection {
	return &connection{client: d.client, target: t}
}

// mayPrepare reports whether the pause is over, and fewer connections than the limit are awaited.
func (t *target) mayPrepare(limit int) bool {
	now := uptime()
	for _, link := range t.preparing {
		if link.awaitedUntil > now {
			limit--
		}
	}
	return limit > 0 && now >= t.nextProbe
}

// prepare opens a connection if it is new, greets if that is wanted or needed, and makes it idle. That
// outlasts the request that asked: a slow member would never catch up with handshakes that keep
// starting again.
func (d *directory) prepare(link *connection, greets bool) {
	t, began, isNew := link.target, uptime(), link.socket == nil
	if t.askedAt == 0 {
		t.askedAt = began
	}
	if isNew {
		t.dialedAt = began
	}
	t.pause()
	t.preparing = append(t.preparing, link)
	patience := overlapAfter + clamp(t.silence(), 0, connectTimeout)
	if link.awaitedUntil = began + patience; !d.isBalanced(t) {
		link.awaitedUntil, patience = forever, patience+silentAfter
	}
	d.client.spawn(func() {
		ctx, cancel := context.WithTimeout(d.client.background, d.client.lingering())
		defer cancel()
		var seen *view
		err := link.open(ctx)
		d.mu.Lock()
		defer d.mu.Unlock()
		opened, isMember := err == nil, t.isMember
		if opened && isNew {
			t.open, t.opened = t.open+1, t.opened+1
			if took := uptime() - began; took > overlapAfter {
				d.calmAt = uptime() + calmPause(took)
			}
			// A TLS handshake is a response. Otherwise a slow one would be wasted, and cost another elsewhere.
			if link.settings != nil {
				t.askedAt = uptime()
			}
		}
		// A member closes a new connection that stays silent.
		if opened && (greets || d.waiting == 0) {
			// A greeting that a balancer gives to a hung member must not use up a renewal's time.
			if d.isBalanced(t) {
				patience = overlapAfter
			}
			link.awaitedUntil, link.probedAt = uptime()+patience, uptime()
			d.mu.Unlock()
			if seen, err = link.greet(ctx, isMember); err == nil && d.known() == nil {
				err = d.client.compareAddresses(ctx, seen, clamp(firstSurveyGrace+uptime()-began, 0, d.client.config.Timeout/2))
			}
			d.mu.Lock()
		}
		t.preparing = without(t.preparing, link)
		if err == nil && seen != nil && d.origin != nil && seen.Cluster != d.origin.Cluster {
			err = foreignError(seen, d.origin)
		}
		if err != nil && began >= t.servedAt { // else the failure is old news
			d.recordFailure(t, err, uptime()-began > silentAfter)
		}
		if err != nil && err.Code != ErrOverloaded && err.Code != ErrUnauthenticated && d.isBalanced(t) {
			link.close() // it may lead to another cluster, or the next one to another member
		}
		if isNew && len(t.idle) >= standingMax && t.err != nil {
			t.discard(t.idle[0]) // which this one replaces
		}
		if opened {
			d.put(link, err)
		}
		if err == nil && seen != nil {
			d.recordView(t, seen)
		}
		d.signal()
	})
}

// pause delays the next probe or connection by up to half the time for which the target has failed.
func (t *target) pause() {
	if t.failingSince != 0 {
		longest := clamp((uptime()-t.failingSince)/2, probePause, probePauseMax)
		t.nextProbe = uptime() + longest/2 + random(longest/2)
	}
}

func (d *directory) recordFailure(t *target, err *Error, timedOut bool) {
	t.note(err)
	t.pause()
	d.rereadEndpoints()
	if t.nextProbe += err.retryAfter; err.Code != ErrOverloaded {
		t.failedAt = uptime()
	}
	if !timedOut {
		t.askedAt = 0
	}
	// A new client reports a refusal even if other addresses are down.
	mayRespond := func(t *target) bool { return t.seen != nil || (t.err == nil && t.silence() < 2*silentAfter) }
	if d.noteForeign(err) || (t.refusals >= refusalsMax && (d.allRefuse() || (d.origin == nil && d.count(mayRespond) == 0))) {
		d.refusal, d.refusedAt = err, uptime()
	}
}

func (d *directory) recordView(t *target, seen *view) {
	t.note(nil)
	if t.seen = seen; seen.Leader != "" {
		if !seen.Draining {
			t.failedAt = 0
		}
		d.roams = d.roams || (d.origin != nil && d.leader != "" && d.leader != seen.Leader)
		d.leader = seen.Leader
	}
	if d.firstViewAt == 0 {
		d.firstViewAt = uptime()
		// The others may have returned from the same outage, and must be compared before their pauses end.
		for _, other := range d.targets {
			if d.origin == nil && other.seen == nil && other.err != nil {
				other.nextProbe = 0
				d.probe(other)
			}
		}
	}
	if d.origin != nil {
		if d.choose(); t == d.chosen || seen.Leader != "" {
			d.remember(seen)
		}
	}
}

// decideCluster sets the origin once enough endpoints have responded.
func (d *directory) decideCluster() {
	var views []*view
	for _, t := range d.targets {
		if t.seen != nil {
			views = append(views, t.seen)
		}
	}
	if len(views) == 0 {
		return
	}
	main, err := mainView(views)
	grace := firstSurveyGrace
	// No client with the same endpoints can choose another cluster than their majority's.
	if 2*d.count(func(t *target) bool { return t.seen != nil && t.seen.Cluster == main.Cluster }) > len(d.targets) {
		grace, err = surveyGrace, nil
	}
	awaited := d.count(func(t *target) bool { return t.seen == nil && (t.err == nil || t.askedAt != 0) })
	if awaited > 0 && uptime()-d.firstViewAt < grace {
		return
	}
	for _, t := range d.targets {
		if t.seen != nil && (err != nil || t.seen.Cluster != main.Cluster) {
			t.seen = nil
		}
	}
	d.closeIdle(func(link *connection) bool { return link.target.seen == nil && link.target.err == nil })
	if err != nil {
		d.refusal, d.refusedAt, d.firstViewAt = err, uptime(), 0
		return
	}
	d.origin, d.leader = main, main.Leader
	d.choose()
	d.remember(d.chosen.seen)
	shuffle(d.targets) // so that a fleet's clients fail over to different members
	d.schedule()
}

// remember updates the targets. A member that has just restarted may know no endpoints, and one
// without a leader may have an old list. Neither must make the client forget a member.
func (d *directory) remember(seen *view) {
	if d.home != nil {
		return
	}
	earlier := d.listed
	if seen.Leader != "" || earlier == nil {
		d.listed = map[string]string{}
	}
	for _, member := range seen.Members {
		if member.Endpoint != "" {
			d.listed[member.ID] = member.Endpoint
		} else if endpoint, found := earlier[member.ID]; found {
			d.listed[member.ID] = endpoint
		}
	}
	endpoints := map[string]bool{}
	for _, endpoint := range d.listed {
		endpoints[endpoint] = true
	}
	var targets []*target
	for _, t := range d.targets {
		if endpoints[t.address] || t == d.chosen || contains(d.configured, t.address) {
			targets = append(targets, t)
			delete(endpoints, t.address)
		}
	}
	for address := range endpoints {
		added := &target{address: address}
		targets = append(targets, added)
		d.probe(added) // now, because DNS may be down when it is needed
	}
	d.closeIdle(func(link *connection) bool { return !contains(targets, link.target) })
	d.targets = targets
}

// prefers reports whether the requests should go to the target while it works: it is the home, or else
// the leader, which forwards nothing.
func (d *directory) prefers(t *target) bool {
	if d.home != nil {
		return t == d.home
	}
	return t.seen != nil && t.seen.Member == d.leader
}

// rank puts the preferred target before a voter that knows a leader, and that before the rest. A learner
// may have no data yet, but a client that stays was sent to it. A draining member comes after all that
// know a leader.
func (d *directory) rank(t *target) int {
	switch {
	case t.seen == nil || t.seen.Leader == "":
		return 0
	case t.seen.Draining:
		return 1
	case d.prefers(t):
		return 4
	}
	for _, member := range t.seen.Members {
		if member.ID == t.seen.Member && member.Role != "learner" && d.home == nil {
			return 3
		}
	}
	return 2
}

// Members that were started without --initial-cluster each form a cluster, and each would grant the
// same lock. But a member that has lost its disk is only an isolated fault.
func mainView(views []*view) (*view, *Error) {
	votes := map[string]int{}
	main := views[0]
	for _, each := range views {
		votes[each.Cluster]++
		if lead := votes[each.Cluster] - votes[main.Cluster]; lead > 0 || (lead == 0 && len(each.Members) > len(main.Members)) {
			main = each
		}
	}
	for _, each := range views {
		if each.Cluster != main.Cluster && main.membersAt(each.address) == 0 {
			return main, foreignError(each, main)
		}
	}
	return main, nil
}

// compareAddresses fails if the name at which the view was seen also has an address in another cluster.
// Such a name counts for neither. Silent addresses and members that have not joined are ignored.
func (c *Client) compareAddresses(ctx context.Context, seen *view, patience time.Duration) *Error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	name, _, _ := net.SplitHostPort(seen.address)
	addresses, _ := c.dialer.resolve(ctx, name)
	if len(addresses) < 2 {
		return nil
	}
	foreign := make([]bool, len(addresses))
	race(ctx, len(addresses), 0, func(ctx context.Context, i int) bool {
		cluster := c.clusterAt(ctx, seen.address, addresses[i])
		foreign[i] = cluster != "" && cluster != "0" && cluster != seen.Cluster
		return foreign[i]
	})
	if contains(foreign, true) {
		return newError(ErrWrongCluster, "the addresses of %s belong to different clusters: was --initial-cluster forgotten?", name)
	}
	return nil
}

// clusterAt returns the id of the cluster at one address of the endpoint, or "". It sends no credentials.
func (c *Client) clusterAt(ctx context.Context, endpoint, address string) string {
	socket, failure := c.dialer.dialAt(ctx, endpoint, []string{address})
	if failure != nil {
		return ""
	}
	defer socket.Close()
	defer onDone(ctx, func() { socket.SetDeadline(time.Now()) })()
	encoded := (&request{method: http.MethodGet, path: "login"}).encode(endpoint, "", nil)
	encoded.Write(socket) // the read fails too
	response, err := http.ReadResponse(bufio.NewReader(io.LimitReader(socket, headBytesMax)), encoded)
	if err != nil {
		return ""
	}
	return response.Header.Get(clusterHeader)
}

func (v *view) membersAt(address string) (count int) {
	for _, member := range v.Members {
		if member.Endpoint == address {
			count++
		}
	}
	return count
}

func foreignError(other, own *view) *Error {
	return newError(ErrWrongCluster, "%s belongs to another cluster than %s did: was --initial-cluster forgotten?",
		other.address, own.address)
}
