package coord

// The renewals of one session, by the rules of client/holders.md.

import (
	"fmt"
	"net/http"
	"time"
)

type renewal struct {
	ID           LeaseID
	Lost, Queued bool
	LostAt       uint64 `json:"lost_at"`
}

// A renewer belongs to its session's goroutine. Its times are by uptime.
type renewer struct {
	*contest
	session  *session
	alone    bool          // a shared renewal has failed; a success resets it
	lastSent time.Duration // of the newest renewal
	due      time.Duration // of a rival or a retry; 0 while the next renewal is a regular one
}

// renew returns when the session has ended. Only the cluster's verdict does that before the deadline.
func (s *session) renew(opened time.Duration) {
	k := &renewer{contest: s.client.newContest(), session: s, lastSent: opened}
	defer k.abandonBefore(forever)
	for s.renewing.Err() == nil {
		if a := k.await(s.renewing, k.next()); a != nil {
			k.pace(a)
		} else if uptime() >= k.next() {
			k.send()
		}
	}
}

// next returns the time of the next renewal. Until a holder's is due, the session may still get a hold.
func (k *renewer) next() time.Duration {
	if k.due != 0 {
		return k.due
	} else if early := k.lastSent + holdingTimers(k.session.ttl).renewAfter; uptime() < early {
		return early
	}
	return k.lastSent + k.session.timers().renewAfter
}

func (k *renewer) send() {
	s := k.session
	if s.client.pool.retire(s, s.ttl); s.check() != nil {
		return
	}
	if k.due != 0 && k.awaitsNewest() {
		s.noteFailure(timeoutError(k.newest.target.address))
	}
	var a *attempt
	if !k.alone && s.client.pool.sharesRenewals() {
		a = k.startShared()
	} else {
		r := &request{method: http.MethodPost, path: fmt.Sprintf("sessions/%d/renew", s.id), timers: s.timers(), renews: true}
		if held := s.breakable(); held != nil {
			r.query = arguments{"since": held.confirmed.Load()}
		}
		r.onSuccess = func(a *attempt) *Error {
			var renewed renewal
			err := decode(a.target.address, a.response, a.body, &renewed)
			if renewed.Lost = renewed.Lost || a.request.query == nil; err == nil { // without since, it shows no break
				s.count(renewed, a.sent)
			}
			return err
		}
		a = k.start(s.renewing, s.client.background, r)
	}
	if a != nil {
		k.add(a)
		if k.due = a.overdueAt; a.target != nil {
			k.lastSent = a.sent
		}
	}
}

// pace acts on the end of a renewal. A success has counted by then.
func (k *renewer) pace(a *attempt) {
	s, r := k.session, &a.request
	switch err := a.err; {
	case r.batch != nil && !r.batch.renewed[s.id] && (err == nil || err.stranger || !err.transient):
		// It must wait for a commit, or the cause of a refusal is needed, or a proxy refuses the route.
		if !k.alone {
			k.alone, k.due = true, uptime()
		}
	case err == nil:
		k.abandonBefore(a.sent) // they can no longer move the deadline on
		k.alone, k.due = false, 0
	default:
		if s.noteFailure(err); a == k.newest {
			k.due = uptime() + err.retryAfter + retryPause()
		}
	}
}

// count takes the response to a renewal that was sent at that time. It does not wait for the session's
// goroutine, which can be seconds behind in a process that is short of processor time.
func (s *session) count(renewed renewal, sent time.Duration) {
	if held := s.breakable(); held != nil && (renewed.Lost || renewed.LostAt > held.confirmed.Load()) {
		s.client.spawn(func() { s.verify(held, sent) })
	} else {
		s.extend(sent)
	}
	if !renewed.Queued {
		select {
		case s.unconfirmed <- struct{}{}:
		default:
		}
	}
}

// verify lets the renewal that was sent at that time count, once the cluster has shown what is
// still held. The renewals go on meanwhile.
func (s *session) verify(held *hold, sent time.Duration) {
	s.verifying.Lock()
	defer s.verifying.Unlock()
	for {
		if left, err := s.remaining(); err != nil || uptime()+left >= sent+validFor(s.ttl) {
			return
		} else if err = held.verify(s.renewing); err == nil {
			s.extend(sent)
			return
		} else if s.noteFailure(err); !sleep(s.renewing, retryPause()) {
			return
		}
	}
}

// extend counts a renewal that was sent at that time.
func (s *session) extend(sent time.Duration) {
	s.check() // a late response must not revive the session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.validUntil, s.renewErr = clamp(sent+validFor(s.ttl), s.validUntil, forever), nil
}

func (s *session) noteFailure(err *Error) {
	if hasEnded(err) {
		s.dismiss()
	} else if err.isDenial() {
		s.end(newError(err.Code, "session %d could not be renewed: %s", s.id, err.Message))
	} else if held := s.breakable(); held != nil && held.claim.loop != nil && err.Code == ErrWrongCluster && s.client.directory.isReplaced() {
		go held.claim.loop.giveUp(err.clone()) // a leader may send nothing but renewals
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.renewErr = err
}

func (s *session) timers() *timers {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hold == nil {
		return idleTimers(s.ttl)
	}
	return holdingTimers(s.ttl)
}

// breakable returns the session's hold, unless that is a Lease.
func (s *session) breakable() *hold {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hold == nil || s.hold.claim.kind == "" {
		return nil
	}
	return s.hold
}
