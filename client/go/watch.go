package coord

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"
)

const (
	// A member reports progress at this interval, unless it has lost the quorum.
	progressInterval = time.Second
	// After this silence, a watch resumes at another member.
	silenceMax = 2500 * time.Millisecond
)

// An Update has all events of one revision.
type Update struct {
	Revision uint64 // the watch has delivered everything up to here
	Events   []Event
	Listed   bool // with ListFirst: the events are the keys that existed, possibly none
}

// An Event is a change of a key.
type Event struct {
	KeyValue
	Deleted  bool
	Previous *KeyValue // with WithPrevious, if the key existed
}

// A Watcher delivers every change of a range once and in order, across failovers and outages. It
// has no goroutine and no queue: a slow reader catches up from the cluster's history. One goroutine
// at a time may call Next.
type Watcher struct {
	client    *Client
	ctx       context.Context
	cancel    context.CancelFunc
	request   request
	progress  bool // the caller wants updates without events
	relists   bool // after a compaction, instead of failing
	oneStream bool // it fails instead of resuming after an outage

	listing bool    // the list is not complete yet
	listed  []Event // on the current stream
	body    io.ReadCloser
	lines   *bufio.Reader
	room    io.LimitedReader // of the next line
	err     error            // why it has ended
}

// Watch starts a watch, which sees every change after this call returns. It takes After, ListFirst,
// WithPrevious and WithProgress, and lasts until ctx ends or it is closed.
func (c *Client) Watch(ctx context.Context, keys Range, options ...Option) (*Watcher, error) {
	query := keys.arguments().with(options)
	w := &Watcher{client: c, listing: query["list"] != nil, progress: query["progress"] != nil,
		request: request{method: http.MethodGet, path: "kv/", query: query, stream: true}}
	query["progress"] = formatDuration(progressInterval)
	w.ctx, w.cancel = c.bind(ctx)
	opening, cancel := context.WithTimeout(w.ctx, c.config.Timeout)
	defer cancel()
	if err := w.open(opening); err != nil {
		w.cancel()
		return nil, err
	}
	return w, nil
}

// Next waits for an update. Every error ends the watch. After ErrCompacted, the history that it
// needs is gone: start another with ListFirst.
func (w *Watcher) Next() (update Update, err error) {
	if w.err == nil {
		update, w.err = w.next()
		for w.relists && errors.Is(w.err, ErrCompacted) {
			w.listing = true
			delete(w.request.query, "after")
			update, w.err = w.next()
		}
		if w.err != nil {
			w.cancel()
		}
	}
	return update, w.err
}

// Close ends the watch. Any goroutine may call it.
func (w *Watcher) Close() { w.cancel() }

func (w *Watcher) open(ctx context.Context) *Error {
	query := w.request.query
	query["list"] = w.listing
	if err := w.client.sendUntil(ctx, w.ctx, &w.request, &w.body); err != nil {
		return err
	}
	if !w.listing {
		query["after"] = w.request.revision
	}
	w.room = io.LimitedReader{R: w.body}
	w.lines, w.listed = bufio.NewReaderSize(&w.room, 32<<10), nil
	return nil
}

// reopen outlasts a refused login for Config.Timeout, because the successor of a signed token or a
// certificate may reach its file a little late.
func (w *Watcher) reopen() *Error {
	err := w.open(w.ctx)
	for began := time.Now(); err != nil && err.Code == ErrUnauthenticated; err = w.open(w.ctx) {
		if w.oneStream || !w.client.mayPass(err) || time.Since(began) > w.client.config.Timeout {
			break
		}
		sleep(w.ctx, repeatPause+err.retryAfter)
	}
	return err
}

func (w *Watcher) next() (Update, error) {
	for w.ctx.Err() == nil {
		if w.body == nil {
			if err := w.reopen(); err != nil {
				return Update{}, err
			}
		}
		update, err := w.read()
		if err == nil {
			w.request.query["after"] = update.Revision
			if update.Listed || len(update.Events) > 0 || w.progress {
				return update, nil
			}
			continue
		}
		w.body.Close()
		w.body = nil
		// Opening it again logs in if that can help, and otherwise fails with the same error.
		if !err.transient && err.Code != ErrUnauthenticated {
			return Update{}, err
		}
		if w.ctx.Err() == nil && err.Code != ErrUnauthenticated {
			w.client.directory.fail(w.request.target, uptime(), err)
			if w.oneStream {
				return Update{}, err
			}
		}
		sleep(w.ctx, err.retryAfter+backoffMin)
	}
	return Update{}, contextError(w.ctx, nil)
}

// read returns the stream's next change, progress, or complete list.
func (w *Watcher) read() (Update, *Error) {
	for {
		w.room.N = bodyBytesMax
		line, err := w.lines.ReadString('\n')
		if isTooLarge(line) {
			return Update{}, tooLargeError(w.request.target.address)
		} else if err != nil {
			return Update{}, networkError(ErrConnectionLost, w.request.target.address, err)
		}
		if !strings.HasPrefix(line, "data:") {
			continue
		}
		events, rest := cutObjects(line[len("data:"):], `"events":[`, (*scanner).event)
		if s := (scanner{rest: rest}); s.take(` {"type":"change","revision":`) { // the usual line
			if revision := s.number(`,"events":[]}`); !s.failed {
				return Update{Revision: revision, Events: events}, nil
			}
		}
		var message struct {
			Type     string
			Revision uint64
			Error    problem
			Events   []struct {
				item
				Type     string
				Previous *item
			}
		}
		if err := json.Unmarshal([]byte(rest), &message); err != nil {
			return Update{}, newError(ErrInternal, "%s sent a malformed event: %v", w.request.target.address, err)
		}
		for _, each := range message.Events {
			events = append(events, Event{*each.keyValue(), each.Type == "delete", each.Previous.keyValue()})
		}
		switch {
		case message.Type == "error":
			return Update{}, message.Error.toError()
		case message.Type == "list":
			w.listed = append(w.listed, events...)
		case message.Type == "progress" && w.listing: // the end of the list
			events, w.listed, w.listing = w.listed, nil, false
			return Update{message.Revision, events, true}, nil
		case message.Type == "progress" || message.Type == "change":
			return Update{Revision: message.Revision, Events: events}, nil
		}
	}
}
