package coord

import (
	"context"
	"errors"
	"fmt"
	"sort"
	"sync"
)

// A View is a local copy of the keys with a prefix, which the client keeps current through outages
// and compactions. It always has one whole revision, and never goes back. After Close, or an error
// that waiting cannot mend, its reads fail. It is safe for concurrent use.
type View struct {
	loop  *loop
	keys  Range
	ready chan struct{} // closed with the first copy
	news  chan struct{} // has an element if Next may have something to report

	mu       sync.RWMutex
	items    map[string]*item // nil until ready
	revision uint64
	current  bool
	// What Next last reported: of each key that has changed since (nil: absent), and of current.
	reported        map[string]*item
	reportedCurrent bool
}

// A Change is the difference between two states of a View.
type Change struct {
	Revision uint64
	Events   []Event // in the order of the keys, with Previous
	Current  bool
}

// View waits for the first copy, also through an outage. The context limits only that wait: the
// View lasts until it is closed.
func (c *Client) View(ctx context.Context, prefix string) (*View, error) {
	v := &View{loop: c.newLoop(context.Background(), fmt.Sprintf("the view of %q", prefix)), keys: Prefix(prefix),
		ready: make(chan struct{}), news: make(chan struct{}, 1), reported: map[string]*item{}}
	c.spawn(v.run)
	if err := v.await(ctx, v.ready); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// Get returns a key by its full name, or ErrNotFound.
func (v *View) Get(key string) (found GetResult, err error) {
	err = v.read(func() *Error {
		if v.items[key] == nil {
			missing := newError(ErrNotFound, "%s has no key %q", v.loop.subject, key)
			missing.Revision = v.revision
			return missing
		}
		found = GetResult{*v.items[key].keyValue(), v.revision}
		return nil
	})
	return found, err
}

// List returns all keys in order. Unlike several calls of Get, it shows one revision.
func (v *View) List() (all ListResult, err error) {
	err = v.read(func() *Error {
		all.Revision = v.revision
		for _, each := range v.items {
			all.Items = append(all.Items, *each.keyValue())
		}
		return nil
	})
	sort.Slice(all.Items, func(i, j int) bool { return all.Items[i].Key < all.Items[j].Key })
	return all, err
}

// Current is false from when the view notices that it is cut off until it has caught up. Meanwhile
// reads return the old copy.
func (v *View) Current() bool {
	v.mu.RLock()
	defer v.mu.RUnlock()
	return v.current && v.loop.ctx.Err() == nil
}

// Next waits until the keys or Current differ from what it last reported, which at first is nothing.
// Changes in between are merged, so a slow reader builds up no queue. Each goes to one caller.
func (v *View) Next(ctx context.Context) (Change, error) {
	for {
		if err := v.await(ctx, v.news); err != nil {
			return Change{}, err
		}
		if change, differs := v.takeChange(); differs {
			sort.Slice(change.Events, func(i, j int) bool { return change.Events[i].Key < change.Events[j].Key })
			return change, nil
		}
	}
}

// Close ends the view.
func (v *View) Close() { v.loop.stop() }

func (v *View) read(inspect func() *Error) error {
	if err := v.loop.err(v.loop.ctx); err != nil {
		return err
	}
	v.mu.RLock()
	defer v.mu.RUnlock()
	return asError(inspect())
}

func (v *View) await(ctx context.Context, signal <-chan struct{}) error {
	select {
	case <-ctx.Done():
		return v.loop.err(ctx)
	case <-v.loop.ctx.Done():
	case <-signal:
	}
	return v.loop.err(v.loop.ctx)
}

func (v *View) takeChange() (change Change, differs bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	change = Change{Revision: v.revision, Current: v.current}
	for key, previous := range v.reported {
		event := Event{KeyValue{Key: key}, v.items[key] == nil, previous.keyValue()}
		if !event.Deleted {
			event.KeyValue = *v.items[key].keyValue()
		}
		change.Events = append(change.Events, event)
	}
	differs = len(change.Events) > 0 || v.current != v.reportedCurrent
	v.reported, v.reportedCurrent = map[string]*item{}, v.current
	return change, differs
}

// run is the only goroutine that changes the copy.
func (v *View) run() {
	defer v.loop.close()
	start := ListFirst()
	v.loop.repeat(v.loop.ctx, func() error {
		err := v.follow(&start)
		if errors.Is(err, ErrCompacted) {
			start = ListFirst()
		}
		v.apply(Update{Revision: v.revision}, false)
		return err
	})
}

// follow applies one stream until it breaks, and advances start.
func (v *View) follow(start *Option) error {
	client, ctx := v.loop.client, v.loop.ctx
	// A stream does not show where the history ends and the present begins.
	present, err := client.List(ctx, v.keys, Limit(1), KeysOnly())
	if err != nil {
		return err
	}
	watcher, err := client.Watch(ctx, v.keys, *start, WithProgress())
	if err != nil {
		return err
	}
	defer watcher.Close()
	watcher.oneStream = true
	v.loop.accepted.Store(true)
	for {
		update, err := watcher.Next()
		if err != nil {
			return err
		}
		current := update.Revision >= present.Revision
		if update.Listed && !current { // it may be older than the copy
			return networkError(ErrNoQuorum, watcher.request.target.address, errors.New("it lags behind the cluster"))
		}
		v.apply(update, current)
		*start = After(update.Revision)
	}
}

func (v *View) apply(update Update, current bool) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if update.Listed && v.items == nil {
		v.items = map[string]*item{}
		close(v.ready)
	} else if update.Listed {
		for key := range v.items {
			v.set(key, nil)
		}
	}
	for _, e := range update.Events {
		if e.Deleted {
			v.set(e.Key, nil)
		} else {
			v.set(e.Key, &item{blob(e.Key), blob(e.Value), e.CreateRevision, e.ModRevision, e.Version, e.Lease, 0})
		}
	}
	v.revision, v.current = update.Revision, current
	select {
	case v.news <- struct{}{}:
	default:
	}
}

// set stores a key, or with nil deletes it.
func (v *View) set(key string, now *item) {
	before, changed := v.reported[key]
	if !changed {
		before = v.items[key]
	}
	if v.reported[key] = before; before == now || (before != nil && now != nil && *before == *now) {
		delete(v.reported, key)
	}
	if v.items[key] = now; now == nil {
		delete(v.items, key)
	}
}
