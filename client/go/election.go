package coord

import (
	"context"
	"net/http"
)

// A Leadership is a Lock whose holder publishes a value. Release resigns.
type Leadership struct{ *Lock }

// A Leader is the holder of a Leadership, as others see it. The zero Leader means that nobody leads.
type Leader struct {
	Value string
	Token uint64
}

// Campaign waits until this caller leads the election, and publishes the value. It works like Lock,
// with the options Wait, TTL and Delay.
func (c *Client) Campaign(ctx context.Context, name, value string, options ...LockOption) (*Leadership, error) {
	wanted := claim{kind: "election", names: []string{name}, more: arguments{"value": blob(value)}}
	lock, err := c.acquire(ctx, wanted, options)
	if err != nil {
		return nil, err
	}
	return &Leadership{lock}, nil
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
