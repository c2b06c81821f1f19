package coord

// The renewal of sessions. In a client with many, those that are due together share a request, and
// so are due together again.

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	// For a renewal and a look at the lock, and for the delays that let renewals share a request
	// and a log entry.
	noticeTime = 750 * time.Millisecond

	unsharedSessionsMax = 16
	batchSessionsMax    = 32 // under 1 KiB: a member that is short of memory queues larger bodies
	batchDelayMax       = 100 * time.Millisecond
)

type renewal struct {
	ID           LeaseID
	Lost, Queued bool
	LostAt       uint64 `json:"lost_at"`

	sent time.Duration
}

type renewalBatch struct {
	ids     []string // under the pool's mutex, while it gathers
	renewed map[LeaseID]renewal
	done    chan struct{} // closed when renewed is complete
}

// awaitDue waits until a quarter of the TTL after the last renewal was sent. A broken lock must be
// reported within that time, so a holder renews earlier. It returns false if the session ends.
func (s *session) awaitDue(sent time.Duration) bool {
	due := sent + s.ttl/4
	return sleep(s.renewing, due-clamp(noticeTime, s.ttl/14, s.ttl/8)-uptime()) &&
		(s.holder() != nil || sleep(s.renewing, due-uptime()))
}

func (s *session) holder() *hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hold
}

// renew returns when the last acknowledged renewal was sent. Only the cluster's verdict on the
// session ends it before its deadline.
func (s *session) renew(last time.Duration) time.Duration {
	left, _ := s.remaining()
	ctx, cancel := context.WithTimeout(s.renewing, left)
	defer cancel()
	renewed, err := s.sendRenewal(ctx)
	switch {
	case s.check() != nil: // a late response must not revive the session
	case err == nil:
		s.mu.Lock()
		defer s.mu.Unlock()
		s.validUntil, s.renewErr = renewed.sent+s.validFor(), nil
		if !renewed.Queued && len(s.unconfirmed) == 0 {
			s.unconfirmed <- struct{}{}
		}
		return renewed.sent
	case hasEnded(err):
		s.end(newError(ErrSessionExpired, "session %d has expired or was closed", s.id))
	case err.isDenial():
		s.end(newError(err.Code, "session %d could not be renewed: %s", s.id, err.Message))
	default:
		s.mu.Lock()
		s.renewErr = err
		s.mu.Unlock()
		sleep(s.renewing, clamp(s.ttl/8, 0, retryPause))
	}
	return last
}

func (s *session) sendRenewal(ctx context.Context) (renewed renewal, err *Error) {
	renewed, shared := s.client.pool.renewWithOthers(ctx, s)
	held := s.holder()
	breakable := held != nil && held.claim.kind != ""
	r := renewalRequest(fmt.Sprintf("sessions/%d/renew", s.id), s.ttl)
	if !shared {
		if breakable {
			r.query = arguments{"since": held.confirmed}
		}
		err = s.client.send(ctx, r, &renewed)
		if breakable && err != nil && err.Code == ErrInvalidArgument { // a member of version 0.2
			r.query, renewed.Lost = nil, true
			err = s.client.send(ctx, r, nil)
		}
		renewed.sent = r.sent
	}
	if breakable && err == nil && (renewed.Lost || renewed.LostAt > held.confirmed) {
		err = held.verify(ctx, r.limit)
	}
	return renewed, err
}

func renewalRequest(path string, ttl time.Duration) *request {
	return &request{method: http.MethodPost, path: path, sent: uptime(),
		limit: clamp(ttl/6, 250*time.Millisecond, 5*time.Second), urgent: true, renews: true}
}

// renewWithOthers returns false if the session needs a request of its own: there are few sessions,
// the member is an older one, a proxy refuses the route, or the cause of a refusal is needed.
func (p *sessionPool) renewWithOthers(ctx context.Context, s *session) (renewed renewal, ok bool) {
	if batch := p.joinBatch(s); batch != nil {
		select {
		case <-batch.done:
			renewed, ok = batch.renewed[s.id]
		case <-ctx.Done():
		}
	}
	return renewed, ok
}

func (p *sessionPool) joinBatch(s *session) *renewalBatch {
	if p.client.directory.greets() { // an older member would refuse it, and close the connection
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.open) <= unsharedSessionsMax {
		return nil
	}
	batch := p.gathering[s.ttl]
	if batch == nil || len(batch.ids) == batchSessionsMax {
		batch = &renewalBatch{renewed: map[LeaseID]renewal{}, done: make(chan struct{})}
		p.gathering[s.ttl] = batch
		p.client.spawn(func() { p.sendBatch(batch, s.ttl) })
	}
	batch.ids = append(batch.ids, fmt.Sprint(s.id))
	return batch
}

func (p *sessionPool) sendBatch(batch *renewalBatch, ttl time.Duration) {
	defer close(batch.done)
	ctx, cancel := context.WithTimeout(p.client.background, ttl)
	defer cancel()
	sleep(ctx, clamp(ttl/100, 0, batchDelayMax))
	p.mu.Lock()
	if p.gathering[ttl] == batch {
		delete(p.gathering, ttl)
	}
	p.mu.Unlock()
	r := renewalRequest("renew", ttl)
	r.body, r.optional = jsonBody(arguments{"ids": strings.Join(batch.ids, ",")}), true
	var response struct{ Renewed []renewal }
	if p.client.send(ctx, r, &response) == nil {
		for _, each := range response.Renewed {
			each.sent = r.sent
			batch.renewed[each.ID] = each
		}
	}
}
