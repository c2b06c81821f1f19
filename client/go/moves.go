package coord

// Following a cluster that moves: by the version of its membership, and by the login file.

import (
	"strconv"
	"time"
)

const (
	// The bounds of the random delay of a fetch. A whole fleet sees a new membership at the same time.
	fetchDelayMin, fetchDelayMax = 100 * time.Millisecond, 2 * time.Second
	rereadInterval               = time.Second
)

// A follower is part of the directory, and under its mutex, which the methods in this file need.
type follower struct {
	membersVersion uint64 // the highest in a response
	fetchIsDue     bool
	endpointsFile  string // the login file, if the endpoints came from it
	nextReread     time.Duration
}

// noteMembers takes the header Coord-Members, which members of 0.9 do not send.
func (d *directory) noteMembers(header string) {
	version, err := strconv.ParseUint(header, 10, 64)
	if err != nil || version <= d.membersVersion {
		return
	}
	isFirst := d.membersVersion == 0
	if d.membersVersion = version; isFirst || d.fetchIsDue || d.home != nil {
		return
	}
	d.fetchIsDue = true
	d.client.spawn(func() {
		for due := true; due && sleep(d.client.background, fetchDelayMin+random(fetchDelayMax-fetchDelayMin)); {
			d.mu.Lock()
			if due = !d.chosen.mayPrepare(1); !due {
				d.fetchIsDue = false
				d.probe(d.chosen)
			}
			d.mu.Unlock()
		}
	})
}

// rereadEndpoints follows a failure. A file that is being replaced changes nothing.
func (d *directory) rereadEndpoints() {
	if d.endpointsFile == "" || uptime() < d.nextReread {
		return
	}
	d.nextReread = uptime() + rereadInterval
	d.client.spawn(func() {
		if addresses, err := readEndpointsLine(d.endpointsFile); err == nil {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.reconfigure(addresses)
		}
	})
}

// reconfigure keeps an address that has left the login file until it fails while a listed one serves.
func (d *directory) reconfigure(addresses []string) {
	shuffle(addresses)
	served := d.count(func(t *target) bool { return contains(addresses, t.address) && t.seen != nil && t.err == nil }) > 0
	for _, address := range addresses {
		if !contains(d.configured, address) {
			d.configured = append(d.configured, address)
		}
		if d.targetAt(address) == nil {
			d.targets = append(d.targets, &target{address: address})
		}
	}
	for _, address := range append([]string(nil), d.configured...) {
		t := d.targetAt(address)
		if !served || contains(addresses, address) || t.err == nil {
			continue
		}
		if t == d.home {
			d.home = d.targetAt(addresses[0])
		}
		if t != d.chosen {
			d.closeIdle(func(link *connection) bool { return link.target == t })
			d.configured, d.targets = without(d.configured, address), without(d.targets, t)
		}
	}
	d.signal()
}

func (d *directory) targetAt(address string) *target {
	return d.best(func(t *target) bool { return t.address == address })
}
