package coord

import (
	"context"
	"errors"
	"net/http"
)

// A Leadership is a Lock whose holder publishes a value. Release resigns.
type Leadership struct{ *Lock }

// A Leader is the holder of a Leadership, as others see it. The zero Leader means that nobody leads.
type Leader struct {
	Value string
	Token uint64
}

// Lead calls work whenever this caller leads the election. It waits through any outage, also at its
// start. The work's context ends at a loss, and once the work has returned, Lead campaigns again.
// The options are TTL, Delay, Unguarded and OnError.
//
// After a loss, an error of the work is only logged. After an *Error that waiting can mend, such as
// ErrUnreachable, the work is called again. Lead resigns and returns
//   - any other error of the cluster or, without OnError, of the work,
//   - nil, if the work returns nil while it leads or after it has called Release,
//   - an error that matches ctx.Err(), when ctx has ended and the work has returned. If the work
//     has failed at that point, as in a last save, the result matches its error too.
//
// It also resigns if the work panics.
func (c *Client) Lead(ctx context.Context, name, value string, work func(context.Context, *Leadership) error, options ...LockOption) error {
	wanted := candidacy(name, value)
	if err := wanted.applyForLoop(c, options); err != nil {
		return err
	}
	l := c.newLoop(ctx, wanted.String())
	defer l.close()
	l.onError = wanted.onError
	options = append(options[:len(options):len(options)], func(term *claim) { term.onError, term.loop = nil, l }) // for Campaign
	var finished bool
	var failure error
	var recent trouble
	term := func() error {
		leadership, err := c.Campaign(l.ctx, name, value, options...)
		if err != nil {
			return err
		}
		defer leadership.Release() // after a failure, the client keeps trying
		l.accepted.Store(true)
		working := leadership.Context()
		// The work's own Release also ends its context, but is no signal.
		signalled := func() bool { return errors.Is(leadership.Err(), ErrLockLost) || l.ctx.Err() != nil }
		finished, failure = l.retry(working, &relapses{ttl: leadership.session.ttl}, func() error {
			return l.runWork(working, leadership, l.subject, signalled, func() error { return work(working, leadership) })
		})
		finished = finished && !signalled()
		return nil
	}
	for l.repeat(l.ctx, term) {
		switch {
		case finished:
			return nil
		case failure != nil && l.onError == nil:
			l.fail(failure)
		case failure != nil:
			recent.addFailure(failure)
			l.onError(failure)
			sleep(l.ctx, recent.nextPause())
		}
	}
	return l.err(l.ctx)
}

// Campaign waits until this caller leads the election, and publishes the value. It works like Lock,
// with the options Wait, TTL, Delay and Unguarded.
func (c *Client) Campaign(ctx context.Context, name, value string, options ...LockOption) (*Leadership, error) {
	lock, err := c.acquire(ctx, candidacy(name, value), options)
	if err != nil {
		return nil, err
	}
	return &Leadership{lock}, nil
}

func candidacy(name, value string) claim {
	return claim{kind: "election", names: []string{name}, more: arguments{"value": blob(value)}}
}

// Proclaim replaces the published value.
func (l *Leadership) Proclaim(ctx context.Context, value string) error {
	l.ending.Lock()
	defer l.ending.Unlock()
	if err := l.Err(); err != nil {
		return err
	}
	s := l.session
	ctx, cancel := context.WithTimeout(ctx, s.client.config.Timeout)
	defer cancel()
	ctx, unbind := s.client.bind(ctx)
	defer unbind()
	r := l.claim.request(http.MethodPut, arguments{"session": s.id, "token": l.token})
	r.body = jsonBody(arguments{"value": blob(value)})
	err := s.write(ctx, r, nil)
	if err != nil && err.Code.isVerdict() {
		l.broken()
		err.cause = ErrLockLost
	}
	return asError(err)
}

// Leader returns the leader of an election, or ErrNoLeaderElected.
func (c *Client) Leader(ctx context.Context, name string) (Leader, error) {
	var shown lockResponse
	election := claim{kind: "election", names: []string{name}}
	if err := c.call(ctx, election.request(http.MethodGet, arguments{}), &shown); err != nil {
		return Leader{}, err
	}
	if len(shown.Holders) == 0 { // during a delay
		return Leader{}, newError(ErrNoLeaderElected, "nobody leads %s", election)
	}
	return Leader{string(shown.Value), shown.Holders[0].Token}, nil
}

// An Observer follows the leaders of an election. Like a Watcher, it serves one goroutine.
type Observer struct {
	watcher *Watcher
	last    *Leader
}

// Observe follows an election until ctx ends or the Observer is closed.
func (c *Client) Observe(ctx context.Context, name string) (*Observer, error) {
	watcher, err := c.Watch(ctx, Key("_coord/election/"+name), ListFirst())
	if err != nil {
		return nil, err
	}
	watcher.relists = true
	return &Observer{watcher: watcher}, nil
}

// Next returns the current leader at first, and then waits for each change of leader or value.
func (o *Observer) Next() (Leader, error) {
	for {
		update, err := o.watcher.Next()
		if err != nil {
			return Leader{}, err
		}
		var leader Leader
		for _, event := range update.Events {
			if leader = (Leader{string(event.Value), event.CreateRevision}); event.Deleted {
				leader = Leader{}
			}
		}
		if o.last == nil || *o.last != leader {
			o.last = &leader
			return leader, nil
		}
	}
}

// Close ends the observation. Any goroutine may call it.
func (o *Observer) Close() { o.watcher.Close() }
