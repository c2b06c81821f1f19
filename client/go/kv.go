package coord

import (
	"context"
	"errors"
	"net/http"
	"time"
)

// A KeyValue is a key at one revision.
type KeyValue struct {
	Key            string
	Value          []byte
	CreateRevision uint64
	ModRevision    uint64
	Version        uint64        // 1 when the key is created
	Lease          LeaseID       // 0 without one
	Remaining      time.Duration `json:",omitempty"` // of the key's own TTL; 0 without one, and in a watch or view
}

// A GetResult is a key, and the revision at which it was read.
type GetResult struct {
	KeyValue
	Revision uint64
}

// A ListResult has the keys of a range, or a page of them.
type ListResult struct {
	Items    []KeyValue
	Revision uint64 // at which they were read
	More     bool   // the range has further keys
}

// A PutResult is the result of Put.
type PutResult struct {
	Revision uint64
	Previous *KeyValue // with WithPrevious, if the key existed
}

// A DeleteResult is the result of Delete and DeleteRange.
type DeleteResult struct {
	Revision uint64
	Deleted  uint64     // the number of keys
	Previous []KeyValue // with WithPrevious
}

// Get reads a key, or fails with ErrNotFound.
func (c *Client) Get(ctx context.Context, key string, options ...Option) (GetResult, error) {
	var found item
	r := &request{method: http.MethodGet, path: "kv/", query: Key(key).arguments().with(options)}
	r.found.Key, r.bare = key, r.query["keys_only"] == nil && !c.needsJSON.Load()
	if err := c.call(ctx, r, &found); err != nil {
		if err.Code == ErrNotFound {
			err.Revision = r.revision
		}
		return GetResult{}, err
	}
	if r.bare {
		return GetResult{r.found, r.revision}, nil
	}
	return GetResult{*found.keyValue(), r.revision}, nil
}

// List reads a range at one revision: all of it, or as many keys as Limit allows.
func (c *Client) List(ctx context.Context, keys Range, options ...Option) (ListResult, error) {
	var all ListResult
	limit, _ := arguments{}.with(options)["limit"].(int)
	enough := errors.New("enough")
	err := c.Pages(ctx, keys, func(page ListResult) error {
		all = ListResult{append(all.Items, page.Items...), page.Revision, page.More}
		if limit == 0 || len(all.Items) < limit {
			return nil
		}
		all.Items, all.More = all.Items[:limit], all.More || len(all.Items) > limit
		return enough
	}, options...)
	if err != nil && err != enough {
		return ListResult{}, err
	}
	return all, nil
}

// Pages calls visit for each page of a range, all at one revision, and stops at its first error.
// Config.Timeout applies to each page.
func (c *Client) Pages(ctx context.Context, keys Range, visit func(ListResult) error, options ...Option) error {
	if keys.kind == singleKey {
		keys = Between(keys.key, keys.key+"\x00")
	}
	r := &request{method: http.MethodGet, path: "kv/", query: keys.arguments().with(options)}
	for {
		var page listPage
		if err := c.call(ctx, r, &page); err != nil {
			return err
		}
		items := append(page.scanned, keyValues(page.Items)...)
		if err := visit(ListResult{items, page.Revision, page.More}); err != nil || !page.More {
			return err
		}
		r.query["cursor"] = page.Cursor
	}
}

// Count returns the number of keys in a range.
func (c *Client) Count(ctx context.Context, keys Range, options ...Option) (uint64, error) {
	var counted struct{ Count uint64 }
	r := &request{method: http.MethodGet, path: "kv/", query: keys.arguments().with(options)}
	r.query["count_only"] = true
	err := c.call(ctx, r, &counted)
	return counted.Count, asError(err)
}

// Put sets a key. It takes Guard, WithLease, WithTTL, KeepLease and WithPrevious.
func (c *Client) Put(ctx context.Context, key string, value []byte, options ...Option) (PutResult, error) {
	var done struct {
		Revision uint64
		Previous *item
	}
	r := &request{method: http.MethodPut, path: "kv/", query: Key(key).arguments(), body: string(value)}
	err := c.write(ctx, r, options, &done)
	return PutResult{done.Revision, done.Previous.keyValue()}, err
}

// Delete deletes a key, which need not exist. It takes Guard and WithPrevious.
func (c *Client) Delete(ctx context.Context, key string, options ...Option) (DeleteResult, error) {
	return c.DeleteRange(ctx, Key(key), options...)
}

// DeleteRange is Delete for a range.
func (c *Client) DeleteRange(ctx context.Context, keys Range, options ...Option) (DeleteResult, error) {
	if err := keys.checkDeletion(); err != nil {
		return DeleteResult{}, err
	}
	var done struct {
		Revision, Deleted uint64
		Previous          []item
	}
	err := c.write(ctx, &request{method: http.MethodDelete, path: "kv/", query: keys.deleteArguments()}, options, &done)
	return DeleteResult{done.Revision, done.Deleted, keyValues(done.Previous)}, err
}

// write sends a request with its guard, and reports a refusal of that guard to the hold.
func (c *Client) write(ctx context.Context, r *request, options []Option, result any) error {
	guard, others, err := splitGuard(options)
	if err == nil && guard == nil && !r.readOnly {
		var entered *writeGate
		if guard, entered, err = c.impliedGuard(ctx); entered != nil {
			defer entered.leave()
		}
	}
	if err != nil {
		return err
	}
	if r.query.with(others); guard != nil {
		r.query["guard"] = guard.guard()
	}
	err = c.call(ctx, r, result)
	if guard != nil && err != nil && err.Code == ErrStaleToken {
		guard.broken()
		err.cause, err.guard = ErrLockLost, guard.guard()
	}
	return asError(err)
}

type listPage struct {
	scanned  []KeyValue // they precede Items
	Items    []item
	Revision uint64
	More     bool
	Cursor   string
}

// An item is a KeyValue in a response.
type item struct {
	Key, Value     blob
	CreateRevision uint64 `json:"create_revision"`
	ModRevision    uint64 `json:"mod_revision"`
	Version        uint64
	Lease          LeaseID
	RemainingMs    uint64 `json:"remaining_ms"`
}

func (i *item) keyValue() *KeyValue {
	if i == nil {
		return nil
	}
	return &KeyValue{string(i.Key), []byte(i.Value), i.CreateRevision, i.ModRevision, i.Version, i.Lease,
		time.Duration(i.RemainingMs) * time.Millisecond}
}

func keyValues(items []item) (all []KeyValue) {
	for i := range items {
		all = append(all, *items[i].keyValue())
	}
	return all
}
