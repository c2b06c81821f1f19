package coord

// The upkeep of connections. A client with sessions stays connected to three members, so that a
// failure costs no handshake, even while a lock wait occupies one connection. Whatever a whole fleet
// would do at the same moment, such as replacing a connection or moving to the leader, waits for a
// round of upkeep, and each client has its rounds at random times.

import "time"

const (
	standingMax = 3
	// The longest pause between two rounds; and the same while one more failure would hurt.
	roundPauseMax  = 16 * time.Second
	urgentPauseMax = 4 * time.Second
	// The longest pause after a slow handshake. With the next round, it must end within the 30 s
	// between two members of a rolling restart.
	calmPauseMax = 12 * time.Second
	// For this long after a failure, rounds can be urgent.
	troubleTime = 10 * time.Second
	// A connection is then probed, or else closed. A member closes it after two minutes, and many
	// proxies after one.
	idleMax = 30 * time.Second
)

// A standby is part of the directory, and under its mutex.
type standby struct {
	shortestTTL  time.Duration // of the sessions since there were none; 0 while there are none
	calmAt       time.Duration // after a slow handshake, the end of the pause for connections that can wait
	crowdedUntil time.Duration // after the last connection was closed, as by a revocation, a whole fleet may be dialling
	busy         bool          // a call was made since the last round, so it matters who leads
	troubledAt   time.Duration
	round        *time.Timer
	roundAt      time.Duration
}

// calmPause draws the pause after a handshake that took so long.
func calmPause(took time.Duration) time.Duration {
	longest := clamp(6*took, 0, calmPauseMax)
	return longest/3 + random(longest*2/3)
}

func (d *directory) noteSession(ttl time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.shortestTTL == 0 || ttl < d.shortestTTL {
		d.shortestTTL = ttl
		d.noteTrouble()
	}
}

func (d *directory) noteNoSessions() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.shortestTTL = 0
}

func (d *directory) runRound() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.client.background.Err() != nil {
		return
	}
	d.choose()
	standing, missing := d.standing()
	d.closeIdle(func(link *connection) bool { return !contains(standing, link) && uptime()-link.servedAt > idleMax })
	if uptime() < d.calmAt || uptime() < d.crowdedUntil {
		// Other clients of the fleet may still have no connection at all.
	} else if missing > 0 {
		d.replenish(standing)
	} else if d.home != nil && d.home != d.chosen && (d.home.open == 0 || len(d.home.idle) > 0) {
		d.probe(d.home)
	} else if t := d.best(func(t *target) bool { return d.mayChoose(t) && d.prefers(t) }); t != nil && t.open == 0 {
		d.probe(t)
	}
	for i, link := range standing {
		if link.idle && (uptime()-link.probedAt > idleMax || (i == 0 && d.busy)) {
			d.prepare(link.target.remove(link), true)
		}
	}
	d.busy, d.roundAt = false, forever
	d.schedule()
}

func (d *directory) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.round != nil {
		d.round.Stop()
	}
	d.closeIdle(func(*connection) bool { return true })
}

// The rest of this file needs the mutex.

func (d *directory) noteTrouble() {
	d.troubledAt = uptime()
	d.schedule()
	d.signal()
}

// schedule draws the time of the next round, unless that is soon enough.
func (d *directory) schedule() {
	if d.origin == nil || d.client.background.Err() != nil {
		return
	}
	now, longest := uptime(), roundPauseMax
	standing, missing := d.standing()
	// A fleet that stays at two members must not rush at one that restarts.
	exposed := missing > 1 || (missing > 0 && len(standing) < 2 && d.home == nil)
	if now-d.troubledAt < troubleTime && (exposed || d.chosen.err != nil) {
		longest = urgentPauseMax
	}
	pause := longest/8 + random(longest*7/8)
	if d.round == nil {
		d.round, d.roundAt = time.AfterFunc(pause, d.runRound), now+pause
	} else if d.roundAt > now+longest {
		d.round.Reset(pause)
		d.roundAt = now + pause
	}
}

// standing returns the idle connections to keep, and how many more there should be. Each leads to
// another member, as far as that is known: a balancer decides for itself.
func (d *directory) standing() (links []*connection, missing int) {
	for _, t := range append([]*target{d.chosen}, d.targets...) {
		if t.isReady() && !reaches(links, t) {
			links = append(links, t.idle[len(t.idle)-1])
		}
	}
	for i := len(d.chosen.idle) - 2; i >= 0 && len(links) < standingMax && d.isBalanced(d.chosen); i-- {
		links = append(links, d.chosen.idle[i])
	}
	wanted := 1
	// Local reads succeed at a member that is cut off, so only its view shows that another is needed.
	if d.shortestTTL != 0 || (d.home != nil && d.chosen.seen.Leader == "") {
		wanted = clamp(len(d.chosen.seen.Members), 1, standingMax)
	}
	if d.home != nil && !d.isBalanced(d.chosen) {
		wanted = clamp(wanted, 1, len(d.targets))
	}
	links = links[:clamp(len(links), 0, wanted)]
	return links, wanted - len(links)
}

// replenish connects to a further member. If that may be down, it also adds a connection to a
// member whose others are in use, or to a balancer. A renewal is no such use: during an election, a
// whole fleet's renewals wait.
func (d *directory) replenish(standing []*connection) {
	further := d.best(func(t *target) bool { return (t.open == 0 || t.seen == nil) && !reaches(standing, t) })
	if further != nil {
		d.probe(further)
	}
	if further == nil || further.err != nil || further.isSilent() {
		if t := d.best(func(t *target) bool {
			occupied := t.open > 0 && t.renewing == 0 && !reaches(standing, t)
			return t.seen != nil && !t.isSilent() && (occupied || (t == d.chosen && d.isBalanced(t)))
		}); t != nil && t.mayPrepare(1) {
			d.prepare(d.newConnection(t), true)
		}
	}
}

func (d *directory) closeIdle(matches func(*connection) bool) {
	for _, t := range d.targets {
		for i := len(t.idle) - 1; i >= 0; i-- {
			if matches(t.idle[i]) {
				t.discard(t.idle[i])
			}
		}
	}
}

func (t *target) discard(link *connection) {
	t.remove(link).close()
	t.open--
}

// reaches reports whether one of the connections leads to the target's member.
func reaches(links []*connection, t *target) bool {
	for _, link := range links {
		if t.seen != nil && link.target.seen.Member == t.seen.Member {
			return true
		}
	}
	return false
}
