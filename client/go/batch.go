package coord

// Shared renewals. In a client with many sessions, those that are due together share a request, and
// so are due together again. To each of them it is one renewal.

import (
	"fmt"
	"net/http"
	"strings"
	"time"
)

const (
	unsharedSessionsMax = 16
	batchSessionsMax    = 32 // under 1 KiB: a member that is short of memory queues larger bodies
	batchDelayMax       = 100 * time.Millisecond
)

// A batchKey is what the renewals of a batch have in common.
type batchKey struct {
	timers timers
	silent *target // of the renewal whose rivals they are, if any
}

type renewalBatch struct {
	// Under the pool's mutex, while it gathers.
	ids      []string
	sessions map[LeaseID]*session
	contests []*contest

	started chan struct{}    // closed when attempt is set
	attempt *attempt         // nil if the sessions must try again
	renewed map[LeaseID]bool // complete when the attempt has ended
}

func (p *sessionPool) sharesRenewals() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.open) > unsharedSessionsMax
}

// startShared is start for a shared renewal. The first session of a batch sends it.
func (k *renewer) startShared() *attempt {
	s, p := k.session, &k.client.pool
	key := batchKey{timers: *s.timers()}
	if len(k.flights) > 0 {
		key.silent = k.flights[len(k.flights)-1].target
	}
	p.mu.Lock()
	batch := p.gathering[key]
	isFirst := batch == nil || len(batch.ids) == batchSessionsMax
	if isFirst {
		batch = &renewalBatch{sessions: map[LeaseID]*session{}, started: make(chan struct{}), renewed: map[LeaseID]bool{}}
		p.gathering[key] = batch
	}
	batch.sessions[s.id] = s
	batch.ids, batch.contests = append(batch.ids, fmt.Sprint(s.id)), append(batch.contests, k.contest)
	p.mu.Unlock()
	if !isFirst {
		select {
		case <-batch.started:
			return batch.attempt
		case <-s.renewing.Done(): // the batch may wait seconds for a connection
			return nil
		}
	}
	defer close(batch.started)
	sleep(s.renewing, clamp(s.ttl/100, 0, batchDelayMax))
	p.mu.Lock()
	if p.gathering[key] == batch {
		delete(p.gathering, key)
	}
	p.mu.Unlock()
	r := &request{method: http.MethodPost, path: "renew", body: jsonBody(arguments{"ids": strings.Join(batch.ids, ",")}),
		timers: &key.timers, renews: true, batch: batch, onSuccess: batch.count}
	// The end of the first session is no failure of the others.
	if a := k.start(s.renewing, k.client.background, r, batch.contests[1:]...); a != nil && (a.target != nil || s.check() == nil) {
		batch.attempt = a
	}
	return batch.attempt
}

func (b *renewalBatch) count(a *attempt) *Error {
	var response struct{ Renewed []renewal }
	if err := decode(a.target.address, a.response, a.body, &response); err != nil {
		return err
	}
	for _, each := range response.Renewed {
		if s := b.sessions[each.ID]; s != nil {
			b.renewed[each.ID] = true
			s.count(each, a.sent)
		}
	}
	return nil
}
