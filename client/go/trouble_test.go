package coord_test

// OnError, marks and worker ids.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

type shownShard struct {
	Session, Trouble, Reason string
	WorkerID                 string `json:"worker_id"`
}

func awaitShard(t *testing.T, number int, holds func(shownShard) bool) shownShard {
	t.Helper()
	var group struct{ Shards []shownShard }
	eventually(t, "the group shows it", func() bool {
		group.Shards = nil
		must(0, json.Unmarshal([]byte(ask("GET", "groups/"+t.Name())), &group))
		return len(group.Shards) > number && holds(group.Shards[number])
	})
	return group.Shards[number]
}

func awaitTrouble(t *testing.T, number int, trouble string) shownShard {
	t.Helper()
	return awaitShard(t, number, func(shard shownShard) bool { return shard.Trouble == trouble })
}

// onMarks applies the fault to marks, which unlike releases have no number, and counts them.
func onMarks(p *proxy, chosen fault) *atomic.Int32 {
	count := new(atomic.Int32)
	p.inject("PUT /v1/groups", func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		if r.Header.Get("Idempotency-Key") != "" {
			forward.ServeHTTP(w, r)
			return
		}
		count.Add(1)
		chosen(w, r, forward)
	})
	return count
}

// joinFailing has two shards. Shard 1 makes these attempts first, and then each runs until its signal.
func joinFailing(t *testing.T, client *coord.Client, handler func(error), attempts ...func() error) (running chan job, leave func(), result <-chan error) {
	running = make(chan job, 16)
	leave, result = background(t, func(ctx context.Context) error {
		return client.Join(ctx, t.Name(), "", 2, func(ctx context.Context, shard *coord.Shard) error {
			if shard.Number() == 1 && len(attempts) > 0 {
				attempt := attempts[0]
				attempts = attempts[1:]
				return attempt()
			}
			running <- job{Shard: shard, ctx: ctx}
			<-ctx.Done()
			return nil
		}, coord.TTL(time.Hour), coord.OnError(handler))
	})
	return running, leave, result
}

func failWork() error { return errWork }

func TestJoin_WithOnError_MarksAndReportsAFailure_AndRunsOnlyThatShardAgain(t *testing.T) {
	t.Parallel()
	errs, long := make(chan error), errors.New("x"+strings.Repeat("é", 200))
	outage := &coord.Error{Code: coord.ErrStorageFull}
	running, leave, left := joinFailing(t, connect(t, coord.Config{ErrorLog: quiet}), func(err error) { errs <- err },
		func() error { return outage }, func() error { return long }, func() error { panic(outage) })
	healthy := receive(t, running)
	equal(t, awaitTrouble(t, 1, "failing").Reason, long.Error()[:255]) // while the handler blocks
	var failed *coord.ShardError
	equal(t, errors.As(receive(t, errs), &failed) && errors.Is(failed, long), true)
	awaitShard(t, 1, func(shard shownShard) bool { return shard.Reason == "panic: "+outage.Error() })
	equal(t, strings.Contains(receive(t, errs).Error(), "trouble_test.go"), true)
	equal(t, receive(t, running).Shard == failed.Shard && failed.Shard.Held(), true)
	matches(t, healthy.ctx.Err(), nil)
	leave()
	matches(t, receive(t, left), context.Canceled)
}

func TestJoin_WhoseShardRecovers_HasPausedLonger_RepeatsARefusedMark_AndClearsIt(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy, lines := startProxy(t, shared), make(journal, 16)
	marks := onMarks(proxy, inTurn(refuse(403, "permissionDenied")))
	client, began := connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: lines.logger()}), time.Now()
	running, _, _ := joinFailing(t, client, func(error) {}, failWork, failWork, failWork, failWork)
	receive(t, running)
	receive(t, running)
	equal(t, time.Since(began) >= 3750*time.Millisecond*3/4, true)
	lines.await(t, "permissionDenied", "shard 1 of", "cannot be marked")
	awaitTrouble(t, 1, "failing")
	awaitTrouble(t, 1, "")
	equal(t, time.Since(began) > 12*time.Second && marks.Load() == 3, true)
}

func TestLoops_TakeATemporaryErrorThatPersists_AsAFailure_OnlyWithOnError(t *testing.T) {
	slow(t)
	t.Parallel()
	client, began := connect(t, coord.Config{TTL: time.Hour, ErrorLog: quiet}), time.Now()
	compacted := &coord.Error{Code: coord.ErrCompacted}
	run := func(name string, options ...coord.LockOption) <-chan error {
		_, result := background(t, func(ctx context.Context) error {
			return client.Join(ctx, name, "", 1, func(context.Context, *coord.Shard) error { return compacted }, options...)
		})
		return result
	}
	plain, ofShard, ofLeader := run(t.Name()+"/plain"), make(chan error, 64), make(chan error, 64)
	run(t.Name(), coord.OnError(func(err error) { ofShard <- err }))
	background(t, func(ctx context.Context) error {
		return client.Lead(ctx, t.Name(), "", func(context.Context, *coord.Leadership) error { return compacted },
			coord.OnError(func(err error) { ofLeader <- err }))
	})
	matches(t, receive(t, ofShard), compacted)
	equal(t, time.Since(began) >= 10*time.Second, true)
	matches(t, receive(t, ofLeader), compacted)
	awaitTrouble(t, 0, "failing")
	receive(t, ofShard)
	receive(t, ofShard)
	equal(t, len(plain), 0)
}

func TestJoin_WhoseMarkHangs_HandsOver_AndLeaves(t *testing.T) {
	t.Parallel()
	proxy := startProxy(t, shared)
	marks := onMarks(proxy, silence)
	client := connect(t, coord.Config{Endpoints: proxy.address, Timeout: time.Hour})
	_, leave, left := joinFailing(t, client, func(error) {}, failWork)
	eventually(t, "it marks", func() bool { return marks.Load() > 0 })
	second, _, _ := join(t, connect(t, coord.Config{}), "", 2)
	close(receive(t, second).finish)
	leave()
	matches(t, receive(t, left), context.Canceled)
	close(receive(t, second).finish)
}

func TestOnError_GetsAPanicAfterTheSignal_AndItsOwnPanicEndsTheLoop(t *testing.T) {
	t.Parallel()
	client, handler := connect(t, coord.Config{TTL: time.Hour}), coord.OnError(func(error) { panic("in the handler") })
	running, stop := context.WithCancel(ctx)
	defer stop()
	report := fmt.Sprint(panicOf(func() {
		client.Join(running, t.Name(), "", 1, func(context.Context, *coord.Shard) error { stop(); panic(errWork) }, handler)
	}))
	equal(t, strings.HasPrefix(report, "in the handler"), true)
	equal[any](t, panicOf(func() {
		client.Lead(ctx, t.Name(), "", func(context.Context, *coord.Leadership) error { return errWork }, handler)
	}), "in the handler")
}

func TestLead_WithOnError_ResignsFirst_AndCampaignsAgainAfterAPause(t *testing.T) {
	t.Parallel()
	client, began := connect(t, coord.Config{TTL: time.Hour}), time.Now()
	tokens, errs := map[uint64]bool{}, []error{}
	matches(t, client.Lead(ctx, t.Name(), "", func(_ context.Context, leadership *coord.Leadership) error {
		if tokens[leadership.Token()] = true; len(errs) == 1 {
			panic(nil)
		}
		return []error{errWork, nil, nil}[len(errs)]
	}, coord.Delay(time.Minute), coord.OnError(func(err error) {
		errs = append(errs, err)
		equal(t, must(client.ElectionInfo(ctx, t.Name())), coord.LockInfo{})
	})), nil)
	equal(t, []any{len(tokens), errs[0], time.Since(began) >= 750*time.Millisecond*3/4}, []any{3, errWork, true})
}

// block returns once shard 0 has come back to a worker whose work for it hangs.
func block(t *testing.T, client *coord.Client, options ...coord.LockOption) (hung, other job, jobs chan job, leave func(), result <-chan error) {
	jobs, leave, result = join(t, client, "", 2, options...)
	if hung, other = receive(t, jobs), receive(t, jobs); hung.Number() != 0 {
		hung, other = other, hung
	}
	close(other.finish)
	coordctl(t, "", "group", "break", t.Name(), "0", "--skip-delay")
	receive(t, hung.ctx.Done())
	return hung, other, jobs, leave, result
}

func TestJoin_ReleasesABlockedGrantAtOnce_ButWaitsForItsOldWork(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{ErrorLog: quiet})
	hung, _, _, leave, left := block(t, client, coord.OnError(func(error) {}))
	awaitShard(t, 0, func(shard shownShard) bool { return shard.Session != "" })
	leave()
	second, _, _ := join(t, client, "", 2)
	close(receive(t, second).finish)
	close(receive(t, second).finish)
	startsNothing(t, second)
	equal(t, len(left), 0)
	close(hung.finish)
	matches(t, receive(t, left), context.Canceled)
}

func TestJoin_WithOnError_MarksABlockedGrant_UntilItStarts(t *testing.T) {
	slow(t)
	t.Parallel()
	hung, other, jobs, _, _ := block(t, connect(t, coord.Config{ErrorLog: quiet}), coord.OnError(func(error) {}))
	awaitTrouble(t, 0, "hung")
	close(hung.finish)
	close(receive(t, jobs).finish)
	awaitTrouble(t, 0, "")
	matches(t, other.ctx.Err(), nil)
}

func TestJoin_WithoutOnError_LeavesForABlockedGrant_UntilItsWorkHasEnded(t *testing.T) {
	slow(t)
	t.Parallel()
	proxy, lines := startProxy(t, shared), make(journal, 16)
	marks := onMarks(proxy, inTurn())
	hung, _, jobs, _, _ := block(t, connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: lines.logger()}))
	lines.await(t, "shard 0 of", "the worker leaves")
	second, leave, left := join(t, connect(t, coord.Config{}), "", 2)
	close(receive(t, second).finish)
	close(receive(t, second).finish)
	leave()
	receive(t, left)
	startsNothing(t, jobs)
	close(hung.finish)
	close(receive(t, jobs).finish)
	close(receive(t, jobs).finish)
	equal(t, marks.Load(), 0)
}

func TestJoin_WithAnID_PassesItsShardToAStandby_AndThenMakesItWait(t *testing.T) {
	t.Parallel()
	client, options := connect(t, coord.Config{}), []coord.LockOption{coord.WorkerID("pod"), coord.ReturnWithin(time.Hour)}
	first, leaveFirst, _ := join(t, client, "", 1, options...)
	active := receive(t, first)
	close(active.finish)
	second, leaveSecond, _ := join(t, client, "", 1, options...)
	eventually(t, "it stands by", func() bool { return strings.Contains(ask("GET", "groups/"+t.Name()), `"standby":true`) })
	leaveFirst()
	inherited := receive(t, second)
	equal(t, inherited.Token() > active.Token(), true)
	close(inherited.finish)
	leaveSecond()
	equal(t, awaitTrouble(t, 0, "waiting").WorkerID, "pod")
}

func TestWorkerOptions_AreRefused_WhereTheyCannotWork(t *testing.T) {
	t.Parallel()
	client, id := connect(t, coord.Config{}), coord.WorkerID("pod")
	limited, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for _, options := range [][]coord.LockOption{{coord.ReturnWithin(time.Second)}, {id, coord.ReturnWithin(30)}, {coord.WorkerID("")}} {
		matches(t, client.Join(limited, t.Name(), "", 0, nil, options...), coord.ErrInvalidArgument)
	}
	matches(t, client.Lead(ctx, t.Name(), "", nil, id), coord.ErrInvalidArgument)
	matches(t, failure(client.Lock(ctx, t.Name(), coord.OnError(func(error) {}))), coord.ErrInvalidArgument)
}
