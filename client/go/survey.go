package coord

// Discovery. A survey probes all addresses at once: it connects, logs in if the client must, and
// asks for the member list. Each result counts when it arrives, so a distant member is found and a
// silent one delays nothing.

import (
	"context"
	"net/http"
	"reflect"
	"time"
)

const (
	// How long a call waits for a probe that may change the choice; and the same while fewer than
	// a majority of the endpoints have confirmed the cluster.
	surveyGrace      = 50 * time.Millisecond
	firstSurveyGrace = 500 * time.Millisecond
	// Between two probes of an address. Without a quorum, every member fails at once.
	probePause = 50 * time.Millisecond
	// After this long, a probe or a login gets a rival: it may have hit a balancer's hung member.
	overlapAfter    = 500 * time.Millisecond
	refreshInterval = 10 * time.Second
)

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

// refresh follows changes of the leader and of the members. Over time, all configured endpoints
// may be replaced.
func (d *directory) refresh() {
	for c := d.client; sleep(c.background, refreshInterval); {
		if d.known() == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(c.background, c.config.Timeout)
		var seen view
		err := c.send(ctx, viewRequest(), &seen)
		cancel()
		d.mu.Lock()
		differs := !reflect.DeepEqual(seen.Members, d.chosen.seen.Members)
		d.mu.Unlock()
		if err == nil && differs {
			d.moveOn()
		}
	}
}

// The directory's methods below need the mutex.

func (d *directory) survey(except *target) {
	for _, t := range d.targets {
		if t != except && uptime() >= t.nextProbe && (d.origin != nil || t.seen == nil) {
			d.probe(t)
		}
	}
}

func (d *directory) probe(t *target) {
	began := uptime()
	if t.askedAt == 0 {
		t.askedAt = began
	}
	t.nextProbe = began + overlapAfter + t.silence()/4
	link := &connection{client: d.client, address: t.address, known: d.origin, checks: t.checks}
	link.onChecks = func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		t.checks = true
	}
	d.client.spawn(func() {
		seen, err := link.greet(d.client.background)
		link.close()
		d.mu.Lock()
		defer d.mu.Unlock()
		if err == nil && d.origin != nil && seen.Cluster != d.origin.Cluster {
			err = foreignError(seen, d.origin)
		}
		if began > t.resultOf || (err == nil && t.seen == nil) {
			t.resultOf = began
			d.record(t, seen, err)
		}
		close(d.changed)
		d.changed = make(chan struct{})
	})
}

func (d *directory) record(t *target, seen *view, err *Error) {
	now := uptime()
	t.note(err)
	t.askedAt, t.nextProbe = 0, now+probePause
	t.probeFailed = err != nil && err.Code != ErrOverloaded
	switch {
	case err == nil:
		if t.seen = seen; seen.Leader != "" && now-t.failedAt > quarantine {
			t.failedAt = 0
		}
		if d.firstViewAt == 0 {
			d.firstViewAt = now
		}
	case err.Code == ErrOverloaded:
		t.nextProbe += err.retryAfter
	}
	// A new client reports a refusal even if other addresses are down.
	mayRespond := func(t *target) bool { return t.seen != nil || (t.err == nil && t.silence() < 2*silentAfter) }
	if t.refusals >= refusalsMax && (d.allRefuse() || (d.origin == nil && d.count(mayRespond) == 0)) {
		d.refusal, d.refusedAt = err, now
	}
	if d.origin != nil {
		if d.choose(); err == nil && t == d.chosen {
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
	grace := firstSurveyGrace
	if 2*len(views) > len(d.targets) {
		grace = surveyGrace
	}
	awaited := d.count(func(t *target) bool { return t.seen == nil && (t.err == nil || t.askedAt != 0) })
	if len(views) == 0 || (awaited > 0 && uptime()-d.firstViewAt < grace) {
		return
	}
	main, err := mainView(views)
	for _, t := range d.targets {
		if t.seen != nil && (err != nil || t.seen.Cluster != main.Cluster) {
			t.seen = nil
		}
	}
	if err != nil {
		d.refusal, d.refusedAt, d.firstViewAt = err, uptime(), 0
		return
	}
	d.origin = main
	d.choose()
	d.remember(d.chosen.seen)
}

// remember updates the targets. A member that has just restarted may know no endpoints, and one
// without a leader may have an old list. Neither must make the client forget a member.
func (d *directory) remember(seen *view) {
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
	d.targets = targets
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
			return nil, foreignError(each, main)
		}
	}
	return main, nil
}

func (v *view) membersAt(address string) (count int) {
	for _, member := range v.Members {
		if member.Endpoint == address {
			count++
		}
	}
	return count
}

// rank prefers the leader, which forwards nothing, to a voter that knows a leader, and that to the
// rest. A learner may have no data yet. A draining member comes after all that know a leader.
func (v *view) rank() int {
	for _, member := range v.Members {
		if member.ID == v.Member && v.Leader != "" {
			if v.Draining {
				return 1
			}
			return 2 + map[string]int{"leader": 2, "voter": 1}[member.Role]
		}
	}
	return 0
}

func foreignError(other, own *view) *Error {
	return newError(ErrWrongCluster, "%s belongs to another cluster than %s did: was --initial-cluster forgotten?",
		other.address, own.address)
}
