package coord

import (
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestFurtherDial_WaitsItsTurn_ForEachPendingOne(t *testing.T) {
	d := newDirectory(nil, []string{"a:1", "b:1", "c:1"})
	for _, each := range d.targets {
		each.seen = &view{}
	}
	first, second, third := d.targets[0], d.targets[1], d.targets[2]
	dial := func(member *target, ago time.Duration) {
		member.preparing, member.dialedAt = []*connection{{}}, uptime()-ago
	}
	expect := func(what string, allowed bool) {
		t.Helper()
		if d.mayDial(third) != allowed {
			t.Errorf("%s: mayDial is not %v", what, allowed)
		}
	}
	dial(first, 0)
	expect("without a session", true)
	d.shortestTTL = time.Hour
	expect("one dial has just begun", false)
	dial(first, staggerMax)
	expect("one dial has had its time", true)
	dial(second, staggerMax)
	expect("two dials have had the time of one", false)
	second.open = 1
	expect("the second has connected", true)
}

func TestFurtherDial_WaitsLonger_AfterTheLastConnectionWasClosed(t *testing.T) {
	d := newDirectory(nil, []string{"a:1", "b:1"})
	d.shortestTTL = 10 * time.Second
	first, second := d.targets[0], d.targets[1]
	first.seen, first.open, second.open = &view{}, 1, 1
	mayDialAfter := func(pending time.Duration) bool {
		first.preparing, first.dialedAt = []*connection{{}}, uptime()-pending
		return d.mayDial(&target{})
	}
	d.put(&connection{target: first}, &Error{})
	if !mayDialAfter(staggerMax) {
		t.Error("it waits longer although a connection is left")
	}
	d.put(&connection{target: second}, &Error{})
	if mayDialAfter(staggerMax) || !mayDialAfter(2*staggerMax) {
		t.Error("it does not wait twice as long")
	}
}

func TestStayingReader_WantsASpare_OnlyWhileItsMemberKnowsNoLeader(t *testing.T) {
	d := newDirectory(nil, []string{"a:1", "b:1"})
	d.home, d.chosen = d.targets[0], d.targets[0]
	d.home.idle = []*connection{{target: d.home}}
	for leader, want := range map[string]int{"c": 0, "": 1} {
		d.home.seen = &view{Leader: leader, Members: []struct{ ID, Role, Endpoint string }{{Endpoint: "a:1"}, {}, {}}}
		if _, missing := d.standing(); missing != want {
			t.Errorf("with the leader %q, %d connections are missing", leader, missing)
		}
	}
}

func TestForeignAddress_BesideADeadOne_IsFinalAfterAWhile(t *testing.T) {
	const long = replacedAfter + time.Second
	own := &http.Response{Header: http.Header{clusterHeader: {"own"}}}
	for name, change := range map[string]func(d *directory, other *target){
		"final: dead":                     func(*directory, *target) {},
		"final: hung":                     func(_ *directory, other *target) { other.failingSince, other.askedAt = 0, uptime()-long },
		"the other has just failed":       func(_ *directory, other *target) { other.failingSince = uptime() },
		"the other was not asked":         func(_ *directory, other *target) { other.note(nil) },
		"the other only lacks the quorum": func(d *directory, other *target) { d.noteResponse(&connection{target: other}, own) },
		"none has responded meanwhile":    func(d *directory, _ *target) { d.foreignAt -= long },
	} {
		d := newDirectory(nil, []string{"a:1", "b:1"})
		foreign, other, err := d.targets[0], d.targets[1], newError(ErrWrongCluster, "")
		if !d.fail(foreign, uptime(), err) {
			t.Fatal("the first response is final")
		}
		d.origin = &view{Cluster: "own"}
		d.foreignSince, foreign.failingSince, other.failingSince = uptime()-long, uptime()-long, uptime()-long
		change(d, other)
		d.origin = nil // or failures would schedule rounds
		d.recordFailure(foreign, err, false)
		final := strings.HasPrefix(name, "final")
		if waiting, attempt := d.refusal != nil, !d.fail(foreign, uptime(), err); waiting != final || attempt != final {
			t.Errorf("%s: final for waiting calls: %t, for an attempt: %t", name, waiting, attempt)
		}
	}
}

func TestLongPoll_LeavesTheLastConnection_WhileTheSpareIsDraining(t *testing.T) {
	respond := func(d *directory, status int, draining string) {
		header := http.Header{clusterHeader: {"1"}, "Coord-Draining": {draining}}
		d.noteResponse(d.targets[1].idle[0], &http.Response{StatusCode: status, Header: header})
	}
	for sign, show := range map[string]func(*directory){
		"a greeting":         func(d *directory) { respond(d, http.StatusOK, "true") },
		"a refusal":          func(d *directory) { respond(d, http.StatusServiceUnavailable, "true") },
		"the end of a watch": func(d *directory) { d.fail(d.targets[1], uptime(), &Error{Code: errShuttingDown}) },
	} {
		d := newDirectory(nil, []string{"a:1", "b:1"})
		d.shortestTTL, d.calmAt = time.Hour, forever
		for _, each := range d.targets {
			each.seen, each.open, each.idle = &view{}, 1, []*connection{{target: each}}
		}
		if show(d); d.find(&request{wait: confirmedPoll}, &contest{}, 0) != nil {
			t.Fatalf("after %s, the poll took the last connection", sign)
		}
		respond(d, http.StatusOK, "")
		d.fail(d.targets[1], uptime(), &Error{Code: ErrDeadlineExceeded})
		if d.find(&request{wait: confirmedPoll}, &contest{}, 0) == nil {
			t.Errorf("after %s, the poll still waits when the drain has ended", sign)
		}
	}
}

func TestVerySlowHandshakes_SpreadAFleet_WithinTheWaitOfARollingRestart(t *testing.T) {
	seconds := map[time.Duration]bool{}
	for i := 0; i < 1000; i++ {
		pause := calmPause(time.Minute)
		if seconds[pause/time.Second] = true; pause+roundPauseMax >= 30*time.Second {
			t.Fatalf("a pause of %v", pause)
		}
	}
	if len(seconds) < 5 {
		t.Errorf("all pauses end within %d s of each other", len(seconds))
	}
}
