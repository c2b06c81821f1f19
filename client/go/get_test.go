package coord_test

// Get takes the bare value. A list has the same key as JSON, and is the reference.

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

// countJSON counts the requests that ask for JSON.
func countJSON(count *atomic.Int32, next fault) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Header.Get("Accept") == "application/json" {
			count.Add(1)
		}
		next(w, r, forward)
	}
}

// rewrite changes the member's response.
func rewrite(change func(http.Header, *bytes.Buffer)) fault {
	return func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		response := httptest.NewRecorder()
		forward.ServeHTTP(response, r)
		change(response.Header(), response.Body)
		for name, values := range response.Header() {
			w.Header()[name] = values
		}
		w.WriteHeader(response.Code)
		w.(http.Flusher).Flush()
		w.Write(response.Body.Bytes())
	}
}

// storeTwice returns a key whose numbers all differ.
func storeTwice(t *testing.T, value string) coord.KeyValue {
	client := connect(t, coord.Config{})
	must(client.Put(ctx, t.Name(), nil))
	must(client.Put(ctx, t.Name(), []byte(value), coord.WithLease(must(client.GrantLease(ctx, time.Hour)))))
	return must(client.List(ctx, coord.Key(t.Name()))).Items[0]
}

func TestGet_NeedsNoJSON_AndEqualsAList(t *testing.T) {
	t.Parallel()
	member := startMember(t)
	proxy := startProxy(t, member)
	client, reference := connect(t, coord.Config{Endpoints: proxy.address}), connect(t, coord.Config{Endpoints: member})
	var asJSON atomic.Int32
	proxy.inject("GET /v1/kv", countJSON(&asJSON, forwardIt))
	lease := must(reference.GrantLease(ctx, time.Hour))
	values := []string{"", "null", `{"key":"other","value":"x"}`, "\xff\x00\r\n", strings.Repeat("ü", 5000)}
	for i, key := range []string{".", "/a/../b/", "%2F%", "\xff\x00", strings.Repeat("\xfe", 1000)} {
		first := must(reference.Put(ctx, key, []byte("first"), coord.WithTTL(time.Hour))).Revision
		must(reference.Put(ctx, key, []byte(values[i]), coord.WithLease(lease*coord.LeaseID(i%2))))
		must(reference.Put(ctx, "later", nil))
		for _, options := range [][]coord.Option{nil, {coord.Stale()}, {coord.MaxStaleness(time.Minute)}, {coord.AtRevision(first)}} {
			list := must(reference.List(ctx, coord.Key(key), options...))
			got := must(client.Get(ctx, key, options...))
			got.Remaining = list.Items[0].Remaining // it differs from read to read
			equal(t, got, coord.GetResult{KeyValue: list.Items[0], Revision: list.Revision})
		}
		var missing *coord.Error
		equal(t, errors.As(failure(client.Get(ctx, key, coord.AtRevision(first-1))), &missing), true)
		equal(t, []any{missing.Code, missing.Revision}, []any{coord.ErrNotFound, first - 1})
	}
	equal(t, asJSON.Load(), 0)
	equal(t, must(client.Get(ctx, ".", coord.KeysOnly())).KeyValue, must(reference.List(ctx, coord.Key("."), coord.KeysOnly())).Items[0])
	must(client.Get(ctx, "."))
	equal(t, asJSON.Load(), 1)
}

func TestGet_LimitsTheBytesOfAValue_ButNotItsCommas(t *testing.T) {
	stored, proxy := storeTwice(t, ""), startProxy(t, shared)
	client := connect(t, coord.Config{Endpoints: proxy.address, Timeout: 2 * time.Minute})
	commas := func(count int) fault {
		return rewrite(func(header http.Header, body *bytes.Buffer) {
			header.Set("Content-Length", fmt.Sprint(count))
			*body = *bytes.NewBuffer(bytes.Repeat([]byte(","), count))
		})
	}
	proxy.inject("GET /v1/kv", commas(5<<20))
	equal(t, len(must(client.Get(ctx, stored.Key)).Value), 5<<20)
	matches(t, failure(client.List(ctx, coord.Key(stored.Key))), coord.ErrRequestTooLarge)
	if tier != "first" {
		proxy.inject("GET /v1/kv", commas(257<<20))
		matches(t, failure(client.Get(ctx, stored.Key)), coord.ErrRequestTooLarge)
	}
}
