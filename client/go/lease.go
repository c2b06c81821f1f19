package coord

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// A LeaseID names a lease. A key that is put with one is deleted when that ends.
type LeaseID uint64

// UnmarshalJSON accepts a number, also in quotes.
func (id *LeaseID) UnmarshalJSON(data []byte) error {
	number, err := strconv.ParseUint(strings.Trim(string(data), `"`), 10, 64)
	*id = LeaseID(number)
	return err
}

type leaseResponse struct {
	ID    LeaseID
	TTLMs int64 `json:"ttl_ms"`
}

func (r leaseResponse) ttl() time.Duration { return time.Duration(r.TTLMs) * time.Millisecond }

// GrantLease creates a lease that expires unless the caller renews it.
func (c *Client) GrantLease(ctx context.Context, ttl time.Duration) (LeaseID, error) {
	var granted leaseResponse
	query := arguments{"ttl": formatDuration(ttl), "name": c.config.Name}
	err := c.call(ctx, &request{method: http.MethodPost, path: "leases", query: query}, &granted)
	return granted.ID, asError(err)
}

// RenewLease starts the lease's TTL again, and returns that TTL.
func (c *Client) RenewLease(ctx context.Context, id LeaseID) (time.Duration, error) {
	ctx, unbind := c.bind(ctx)
	defer unbind()
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout)
	defer cancel()
	var renewed leaseResponse
	err := c.send(ctx, &request{method: http.MethodPost, path: fmt.Sprintf("leases/%d/renew", id)}, &renewed)
	return renewed.ttl(), asError(err)
}

// RevokeLease ends a lease, and deletes its keys.
func (c *Client) RevokeLease(ctx context.Context, id LeaseID) error {
	return asError(c.call(ctx, &request{method: http.MethodDelete, path: fmt.Sprintf("leases/%d", id)}, nil))
}

// A Lease is a lease that the client renews, for keys that exist as long as this process works. Its
// loss is reported like that of a Lock, before its keys are deleted.
type Lease struct{ *hold }

// Lease creates a Lease. The end of ctx ends the lease's Context, but only Revoke revokes it.
func (c *Client) Lease(ctx context.Context, ttl time.Duration) (*Lease, error) {
	admitted, done, err := c.admit(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	s, err := c.pool.create(admitted, ttl)
	if err != nil {
		return nil, err
	}
	held, err := newHold(ctx, s, claim{}, 0)
	if err != nil {
		s.discard()
		return nil, err
	}
	return &Lease{held}, nil
}

// ID returns the id for WithLease.
func (l *Lease) ID() LeaseID { return l.session.id }

// Revoke ends the lease, and deletes its keys. The error matches ErrLockLost if it was lost before.
// After any other error, the client keeps trying.
func (l *Lease) Revoke() error {
	return l.end(func() *Error {
		l.session.discard()
		<-l.session.tried
		return l.session.revokeErr
	})
}
