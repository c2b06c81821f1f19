package coord_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func keysOf(list coord.ListResult) (keys []string) {
	for _, each := range list.Items {
		keys = append(keys, each.Key)
	}
	return keys
}

func TestKeys_OfAnyBytes_ComeBackUnchanged(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	for _, key := range []string{"..", "odd/../a", "odd//b/.", "odd/%41 +?&=#;", "odd/\xff\x00\r\n", "odd/ü<>\"\\"} {
		lock := must(client.Lock(ctx, key+":1"))
		watcher := must(client.Watch(ctx, coord.Key(key)))
		must(client.Put(ctx, key, []byte(key), coord.Guard(lock)))
		equal(t, string(must(client.Get(ctx, key)).Value), key)
		equal(t, keysOf(must(client.List(ctx, coord.Key(key)))), []string{key})
		equal(t, must(watcher.Next()).Events[0].Key, key)
		done := must(client.Txn(ctx, coord.Txn{If: []coord.Condition{coord.Value(key, "=", []byte(key))},
			Then: []coord.Op{coord.OpPut(key, nil)}}))
		equal(t, done.Succeeded, true)
		equal(t, must(client.Delete(ctx, key, coord.WithPrevious())).Previous[0].Value, []byte{})
		matches(t, failure(client.Get(ctx, key)), coord.ErrNotFound)
		matches(t, lock.Release(), nil)
	}
}

// Tests that load the member are not parallel: they would delay the renewals of the others.
func TestValues_UpToTheLimit_AreStored(t *testing.T) {
	client := connect(t, coord.Config{})
	largest := bytes.Repeat([]byte{1}, 1<<20)
	must(client.Txn(ctx, coord.Txn{Then: []coord.Op{coord.OpPut("large", largest)}}))
	equal(t, bytes.Equal(must(client.Get(ctx, "large")).Value, largest), true)
	matches(t, failure(client.Put(ctx, "large", append(largest, 1))), coord.ErrValueTooLarge)
}

func TestLists_HaveAllPages_OfOneRevision(t *testing.T) {
	client := connect(t, coord.Config{})
	keys := []string{"list/a", "list/b", "list/c", "list/d", "list/e"}
	for _, key := range keys {
		must(client.Put(ctx, key, bytes.Repeat([]byte("x"), 700_000))) // more than one response holds
	}
	all := must(client.List(ctx, coord.Prefix("list/")))
	equal(t, keysOf(all), keys)
	some := must(client.List(ctx, coord.Prefix("list/"), coord.Limit(4)))
	equal(t, []any{keysOf(some), some.More}, []any{keys[:4], true})
	equal(t, must(client.Count(ctx, coord.Between("list/b", "list/e"))), 3)

	var pages [][]string
	matches(t, client.Pages(ctx, coord.Prefix("list/"), func(page coord.ListResult) error {
		pages = append(pages, keysOf(page))
		return failure(client.DeleteRange(ctx, coord.Prefix("list/")))
	}, coord.Limit(2), coord.KeysOnly()), nil)
	equal(t, pages, [][]string{keys[:2], keys[2:4], keys[4:]})
	equal(t, must(client.Get(ctx, "list/a", coord.AtRevision(all.Revision), coord.Stale())).Version, 1)
	matches(t, failure(client.Get(ctx, "list/a", coord.WithLease(1))), coord.ErrInvalidArgument)
}

func TestDelete_WithoutABound_NeedsItsOwnWord(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{Endpoints: startMember(t)})
	for name, remove := range map[string]func(coord.Range) error{
		"DeleteRange": func(keys coord.Range) error { return failure(client.DeleteRange(ctx, keys)) },
		"OpDelete": func(keys coord.Range) error {
			return failure(client.Txn(ctx, coord.Txn{Then: []coord.Op{coord.OpDelete(keys)}}))
		},
		"nested, in Else": func(keys coord.Range) error {
			nested := coord.Txn{If: []coord.Condition{coord.Exists("never")}, Else: []coord.Op{coord.OpDelete(keys)}}
			return failure(client.Txn(ctx, coord.Txn{Then: []coord.Op{coord.OpTxn(nested)}}))
		},
	} {
		must(client.Put(ctx, "a", nil))
		for _, keys := range []coord.Range{coord.Prefix(""), coord.Between("", ""), coord.Between("a", ""), coord.Between("", "z"),
			coord.From(""), coord.Before(""), coord.Key(""), {}} {
			var refusal *coord.Error
			if err := remove(keys); !errors.As(err, &refusal) || refusal.Outcome != coord.NotApplied {
				t.Fatalf("%s of %+v: %v", name, keys, err)
			}
			matches(t, failure(client.Get(ctx, "a")), nil)
		}
		matches(t, remove(coord.Prefix("")), coord.ErrInvalidArgument)
		must(client.Put(ctx, "m", nil))
		must(client.Put(ctx, "z", nil))
		equal(t, must(client.Count(ctx, coord.Between("m", ""))), 2)
		matches(t, remove(coord.From("z")), nil)
		matches(t, remove(coord.Before("m")), nil)
		equal(t, must(client.List(ctx, coord.All())).Items[0].Key, "m")
		equal(t, must(client.Count(ctx, coord.All())), 1)
		matches(t, remove(coord.All()), nil)
		matches(t, failure(client.Get(ctx, "m")), coord.ErrNotFound)
	}
}

func TestLists_AreSortedAndFiltered(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	var revisions []uint64
	for _, key := range []string{"sort/c", "sort/a", "sort/d", "sort/b"} {
		revisions = append(revisions, must(client.Put(ctx, key, nil)).Revision)
	}
	list := must(client.List(ctx, coord.Prefix("sort/"), coord.SortBy(coord.FieldModRevision), coord.Descending(),
		coord.Min(coord.FieldCreateRevision, revisions[1]), coord.Max(coord.FieldModRevision, revisions[2])))
	equal(t, keysOf(list), []string{"sort/d", "sort/a"})
}

func TestTxn_ReturnsTheResultOfEachOperation(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	revision := must(client.Put(ctx, "txn/a", []byte("1"))).Revision
	done := must(client.Txn(ctx, coord.Txn{
		If: []coord.Condition{coord.Exists("txn/a"), coord.Absent("txn/b"), coord.Version("txn/a", "<", 2),
			coord.CreateRevision("txn/a", "=", revision), coord.LeaseOf("txn/a", "=", 0),
			coord.CountOf(coord.Prefix("txn/"), "=", 1), coord.ModRevision("txn/a", "!=", revision)},
		Else: []coord.Op{coord.OpPut("txn/a", []byte("2"), coord.WithPrevious()), coord.OpIncrement("txn/n", -1<<60),
			coord.OpSequential("txn/s", nil), coord.OpTxn(coord.Txn{Then: []coord.Op{coord.OpGet(coord.Key("txn/a"))}})},
	}))
	equal(t, []any{done.Succeeded, done.Failed, done.Found.ModRevision}, []any{false, 6, revision})
	equal(t, string(done.Results[0].Previous[0].Value), "1")
	equal(t, done.Results[1].Number, -1<<60)
	equal(t, strings.HasPrefix(done.Results[2].Key, "txn/s"), true)
	equal(t, string(done.Results[3].Txn.Results[0].Items[0].Value), "2")
	deleted := must(client.Txn(ctx, coord.Txn{Then: []coord.Op{coord.OpDelete(coord.Prefix("txn/"), coord.WithPrevious())}}))
	equal(t, []int{int(deleted.Results[0].Deleted), len(deleted.Results[0].Previous)}, []int{3, 3})
}

func TestWrites_OfManyGoroutines_ApplyOnce_WhenResponsesAreLost(t *testing.T) {
	proxy := startProxy(t, shared)
	var requests atomic.Int32
	proxy.inject("/v1/txn", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if requests.Add(1)%5 == 0 {
			loseResponse(w, r, forward)
		}
		forward.ServeHTTP(w, r)
	})
	client := connect(t, coord.Config{Endpoints: proxy.address, Timeout: 3 * time.Minute})
	var numbers sync.Map
	var writers sync.WaitGroup
	for i := 0; i < 200; i++ {
		writers.Add(1)
		go func() {
			defer writers.Done()
			number, err := client.Increment(ctx, "once", 1)
			if _, seen := numbers.LoadOrStore(number, true); seen || err != nil {
				t.Error(number, err)
			}
		}()
	}
	writers.Wait()
	equal(t, string(must(client.Get(ctx, "once")).Value), "200")
}

func putUnder(t *testing.T, name string, timeout time.Duration, chosen fault, want ...error) {
	t.Run(name, func(t *testing.T) {
		t.Parallel()
		proxy := startProxy(t, shared)
		client := connect(t, coord.Config{Endpoints: proxy.address, Timeout: timeout})
		must(client.Put(ctx, "outcome", nil))
		proxy.inject("PUT", chosen)
		matches(t, failure(client.Put(ctx, "outcome", nil)), want...)
	})
}

func TestOutcome_CoversAllAttempts(t *testing.T) {
	t.Parallel()
	// More than once, because an attempt may time out.
	lostThen := func(refusal fault) fault { return inTurn(loseResponse, refusal, refusal, refusal) }
	// Also fails if net/http repeats the request by itself.
	putUnder(t, "lost, refused", time.Minute, lostThen(refuse(403, "permissionDenied")), coord.Unknown)
	putUnder(t, "lost, expired", time.Minute, lostThen(refuse(410, "sessionExpired")), coord.ErrSessionExpired, coord.Unknown)
	putUnder(t, "lost, judged", time.Minute, lostThen(refuse(409, "staleToken")), coord.NotApplied)
	putUnder(t, "expired", time.Minute, inTurn(refuse(410, "sessionExpired")), nil)
	putUnder(t, "overloaded", time.Minute, inTurn(refuse(429, "overloaded"), refuse(503, "noQuorum")), nil)
}

func TestTiming_Outcome_IsInDoubt_OnlyAfterSilence(t *testing.T) {
	timing(t)
	t.Parallel()
	putUnder(t, "refused", 4*time.Second, refuse(403, "permissionDenied"), coord.ErrPermissionDenied, coord.NotApplied)
	putUnder(t, "silent once", 4*time.Second, inTurn(silence), nil)
	putUnder(t, "silent", 4*time.Second, silence, context.DeadlineExceeded, coord.Unknown)
}

func TestError_HasTheRevision_ForErrorsAs(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	revision := must(client.Put(ctx, "as", nil)).Revision
	var missing *coord.Error
	equal(t, errors.As(fmt.Errorf("wrapped: %w", failure(client.Get(ctx, "as/missing"))), &missing), true)
	equal(t, missing.Revision >= revision, true)
	equal(t, errors.Is(missing, coord.Unknown) || errors.Is(missing, coord.ErrCompacted), false)
}

func TestWatch_ResumesWithoutAGap(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	writer := connect(t, coord.Config{})
	must(writer.Put(ctx, "watch/old", nil))
	// The first stream ends within its list, and the second goes silent.
	partOfAList := func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		poseAsMember(w, r)
		fmt.Fprint(w, `data: {"type":"list","events":[{"key":"watch/gone"}]}`+"\n\ndata: {\"ty")
	}
	proxy.inject("progress=1000ms", inTurn(partOfAList, func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		poseAsMember(w, r)
		w.(http.Flusher).Flush()
		silence(w, r, forward)
	}))
	watcher := must(connect(t, coord.Config{Endpoints: proxy.address}).Watch(ctx, coord.Prefix("watch/"),
		coord.ListFirst(), coord.WithPrevious()))
	list := must(watcher.Next())
	equal(t, []any{list.Listed, len(list.Events), list.Events[0].Key}, []any{true, 1, "watch/old"})

	for round := byte(0); round < 6; round += 2 {
		proxy.CloseClientConnections()
		must(writer.Put(ctx, "watch/a", []byte{round}))
		revision := must(writer.Delete(ctx, "watch/a")).Revision
		equal(t, must(watcher.Next()).Events[0].Value, []byte{round})
		update := must(watcher.Next())
		equal(t, []any{update.Revision, update.Events[0].Deleted, update.Events[0].Previous.Value},
			[]any{revision, true, []byte{round}})
	}
	time.AfterFunc(10*time.Millisecond, watcher.Close)
	matches(t, failure(watcher.Next()), context.Canceled)
}

func TestWatch_DeliversValuesOfAnySize_ThatStayIntact(t *testing.T) {
	client := connect(t, coord.Config{})
	watcher, random := must(client.Watch(ctx, coord.Key(t.Name()))), rand.New(rand.NewSource(1))
	var written, delivered [][]byte
	for i := 0; i < 36; i++ {
		value := make([]byte, random.Intn(1<<(i/2)))
		if random.Read(value); i%2 == 0 {
			value = []byte(fmt.Sprintf("%q", value))
		}
		must(client.Put(ctx, t.Name(), value))
		written = append(written, value)
	}
	for range written {
		delivered = append(delivered, must(watcher.Next()).Events[0].Value)
	}
	equal(t, reflect.DeepEqual(delivered, written), true)
}

func TestCompaction_EndsAWatch_ButNotAnObserver(t *testing.T) {
	t.Parallel()
	member := startMember(t)
	proxy := startProxy(t, member)
	client, writer := connect(t, coord.Config{Endpoints: proxy.address}), connect(t, coord.Config{Endpoints: member})
	watcher, observer := must(client.Watch(ctx, coord.All())), must(client.Observe(ctx, "e"))
	equal(t, must(observer.Next()), coord.Leader{})
	proxy.CloseClientConnections()
	leadership := must(writer.Campaign(ctx, "e", "new"))
	must(writer.Put(ctx, "a", nil))
	coordctl(t, "", "--endpoints", member, "compact", fmt.Sprint(must(writer.Put(ctx, "a", nil)).Revision))
	matches(t, failure(watcher.Next()), coord.ErrCompacted)
	equal(t, must(observer.Next()), coord.Leader{Value: "new", Token: leadership.Token()})
}

func TestLeases_KeepTheirKeys_UntilTheyEnd(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	renewed := must(client.Lease(ctx, 6*time.Second))
	must(client.Put(ctx, "lease/renewed", nil, coord.WithLease(renewed.ID())))
	plain := must(client.GrantLease(ctx, 6500*time.Millisecond))
	must(client.Put(ctx, "lease/plain", nil, coord.WithLease(plain)))
	equal(t, must(client.RenewLease(ctx, plain)), 6500*time.Millisecond)
	eventually(t, "a lease expires", func() bool { return must(client.Count(ctx, coord.Prefix("lease/"))) < 2 })
	equal(t, must(client.Get(ctx, "lease/renewed")).Lease, renewed.ID())
	matches(t, renewed.Revoke(), nil)
	matches(t, failure(client.Get(ctx, "lease/renewed")), coord.ErrNotFound)

	revoked := must(client.Lease(ctx, 6*time.Second))
	matches(t, client.RevokeLease(ctx, revoked.ID()), nil)
	<-revoked.Context().Done()
	matches(t, revoked.Revoke(), coord.ErrLockLost, coord.ErrSessionExpired)
}
