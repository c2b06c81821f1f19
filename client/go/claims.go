package coord

import (
	"context"
	"net/http"
	"time"
)

// A LockInfo shows who holds and who awaits a lock or a leadership. It is empty if nobody does.
type LockInfo struct {
	Holders []Claimant
	Waiters []Claimant // in the order of the queue
	Delayed []Claimant // lost holders whose Delay has not passed
}

// A Claimant is a holder or a waiter.
type Claimant struct {
	Session          LeaseID
	Token            uint64 // 0 for a waiter
	Since            time.Time
	Name, Host, User string // Name is its Config.Name
	PID              int
	Shared           bool
	Take             int // permits
}

// LockInfo returns the holders and waiters of a lock.
func (c *Client) LockInfo(ctx context.Context, name string) (LockInfo, error) {
	return c.show(ctx, claim{kind: "lock", names: []string{name}})
}

// ElectionInfo returns the leader of an election as its holder, and the other candidates as waiters.
func (c *Client) ElectionInfo(ctx context.Context, name string) (LockInfo, error) {
	return c.show(ctx, claim{kind: "election", names: []string{name}})
}

func (c *Client) show(ctx context.Context, subject claim) (LockInfo, error) {
	var shown lockResponse
	err := c.call(ctx, subject.request(http.MethodGet, arguments{}), &shown)
	if err != nil && err.Code != ErrLockNotFound && err.Code != ErrNoLeaderElected {
		return LockInfo{}, err
	}
	return LockInfo{claimants(shown.Holders), claimants(shown.Waiters), claimants(shown.Delayed)}, nil
}

type lockResponse struct {
	Value                     blob
	Holders, Waiters, Delayed []claimantResponse
}

type claimantResponse struct {
	Claimant
	Name, Host blob
	Mode       string
}

func claimants(listed []claimantResponse) (all []Claimant) {
	for _, each := range listed {
		one := each.Claimant
		one.Name, one.Host, one.Shared = string(each.Name), string(each.Host), each.Mode == "shared"
		all = append(all, one)
	}
	return all
}
