package coord

import (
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
