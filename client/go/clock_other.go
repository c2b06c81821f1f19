//go:build !linux

package coord

import (
	"sync"
	"time"
)

var clock = struct {
	sync.Mutex
	read  time.Time
	total time.Duration
}{read: time.Now()}

// uptime reads a clock that counts suspend. Go's monotonic clock may not, so a step of the wall
// clock ahead of it counts as well.
func uptime() time.Duration {
	clock.Lock()
	defer clock.Unlock()
	now := time.Now()
	step := now.Sub(clock.read)
	if wall := now.Round(0).Sub(clock.read.Round(0)); wall > step+time.Millisecond {
		step = wall
	}
	clock.read, clock.total = now, clock.total+step
	return clock.total
}
