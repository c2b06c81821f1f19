package coord_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
	"coord.example/coord.git/client/go/coordtest"
)

// A job is one run of a work, which returns only when the test closes finish.
type job struct {
	*coord.Shard
	ctx    context.Context
	finish chan struct{}
}

func join(t *testing.T, client *coord.Client, value string, shards int, options ...coord.LockOption) (jobs chan job, leave func(), result <-chan error) {
	jobs = make(chan job, 16)
	leave, result = background(t, func(ctx context.Context) error {
		return client.Join(ctx, t.Name(), value, shards, func(ctx context.Context, shard *coord.Shard) error {
			started := job{shard, ctx, make(chan struct{})}
			jobs <- started
			<-started.finish
			return ctx.Err()
		}, append([]coord.LockOption{coord.TTL(time.Hour)}, options...)...)
	})
	return jobs, leave, result
}

func startsNothing(t *testing.T, jobs chan job) {
	t.Helper()
	time.Sleep(200 * time.Millisecond)
	equal(t, len(jobs), 0)
}

func TestJoin_HandsAShardOver_OnlyAfterItsWorkHasEnded(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	group := must(client.Group(ctx, t.Name()))
	matches(t, failure(group.OwnerOf("key")), coord.ErrLockNotFound)
	first, _, _ := join(t, client, "first", 2)
	moving, staying := receive(t, first), receive(t, first)
	second, _, _ := join(t, client, "second", 2)
	eventually(t, "one is wanted back", func() bool { moving, staying = staying, moving; return moving.ctx.Err() != nil })
	startsNothing(t, second)
	matches(t, moving.Err(), nil)
	must(client.Put(ctx, "checkpoint", nil, coord.Guard(moving)))

	close(moving.finish)
	moved := receive(t, second)
	equal(t, moved.Number() == moving.Number() && moved.Token() > moving.Token(), true)
	matches(t, failure(client.Put(ctx, "checkpoint", nil, coord.Guard(moving))), coord.ErrStaleToken)
	equal(t, moving.Held() || errors.Is(moving.Err(), coord.ErrLockLost), false)
	matches(t, staying.ctx.Err(), nil)

	key, want := []string{"d", "a"}[moved.Number()], coord.Owner{Value: "second", Shard: moved.Number(), Token: moved.Token()}
	eventually(t, "it routes", func() bool { owner, _ := group.OwnerOf(key); return owner == want })
	must(client.Put(ctx, "checkpoint", nil, coord.Guard(coord.ShardToken(t.Name(), want.Shard, want.Token))))
	shards := map[string][]int{}
	for _, worker := range must(group.Next(ctx)) {
		shards[worker.Value] = worker.Shards
	}
	equal(t, shards, map[string][]int{"first": {staying.Number()}, "second": {moved.Number()}})
}

func TestJoin_WhenItLeaves_ReleasesEachShardAsItsWorkEnds(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	first, leave, left := join(t, client, "first", 3)
	jobs := []job{receive(t, first), receive(t, first), receive(t, first)}
	leave()
	second, _, _ := join(t, client, "second", 3)
	for _, each := range jobs {
		receive(t, each.ctx.Done())
		equal(t, len(left), 0)
		close(each.finish)
		equal(t, receive(t, second).Number(), each.Number())
	}
	matches(t, receive(t, left), context.Canceled)
	equal(t, len(first), 0)
}

func TestJoin_AfterALoss_WaitsForTheOldWork(t *testing.T) {
	t.Parallel()
	server := coordtest.Start(t)
	client := connect(t, coord.Config{Endpoints: server.Endpoint})
	jobs, _, result := join(t, client, "", 2)
	broken, other := receive(t, jobs), receive(t, jobs)
	server.BreakShard(t.Name(), broken.Number())
	receive(t, broken.ctx.Done())
	matches(t, failure(client.Get(broken.ctx, "key")), coord.ErrLockLost)
	startsNothing(t, jobs)
	close(broken.finish)
	again := receive(t, jobs)
	equal(t, again.Number() == broken.Number() && again.Token() > broken.Token(), true)
	matches(t, other.ctx.Err(), nil)

	close(again.finish) // early, which keeps the shard
	startsNothing(t, jobs)
	matches(t, again.Err(), nil)

	matches(t, client.RevokeLease(ctx, must(must(client.Group(ctx, t.Name())).Workers())[0].Session), nil)
	receive(t, other.ctx.Done())
	matches(t, other.Err(), coord.ErrLockLost)
	startsNothing(t, jobs)
	close(other.finish)
	close(receive(t, jobs).finish)
	close(receive(t, jobs).finish)
	client.Close()
	matches(t, receive(t, result), coord.ErrCancelled)
}

func TestJoin_LetsGoOfABrokenShard_WhenItsWorkHasEnded(t *testing.T) {
	t.Parallel()
	jobs, _, _ := join(t, connect(t, coord.Config{}), "", 1)
	broken := receive(t, jobs)
	coordctl(t, "", "group", "break", t.Name(), "0")
	receive(t, broken.ctx.Done())
	time.Sleep(200 * time.Millisecond) // for a release that comes too early
	equal(t, strings.Contains(ask("GET", "groups/"+t.Name()), `"stopping":true`), true)
	close(broken.finish)
	close(receive(t, jobs).finish)
}

func TestJoin_WhosePollsHang_FindsABreakAtARenewal(t *testing.T) {
	t.Parallel()
	server := coordtest.Start(t)
	proxy := startProxy(t, server.Endpoint)
	client := connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: quiet})
	jobs, _, _ := join(t, client, "", 2, coord.TTL(16*time.Second))
	broken, other := receive(t, jobs), receive(t, jobs)
	proxy.inject("version=", silence)
	proxy.CloseClientConnections()
	server.BreakShard(t.Name(), broken.Number())
	receive(t, broken.ctx.Done())
	matches(t, broken.Err(), coord.ErrLockLost, coord.ErrLockNotHeld)
	matches(t, other.ctx.Err(), nil)
}

func TestJoin_WhenAWorkFails_StopsTheOthers_AndFreesAll(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour, ErrorLog: quiet})
	run := func(fail func() error) error {
		var started, working atomic.Int32
		defer func() {
			equal(t, working.Load(), 0)
			equal(t, strings.Contains(ask("GET", "groups/failing"), "lockNotFound"), true)
		}()
		return client.Join(ctx, "failing", "", 8, func(ctx context.Context, _ *coord.Shard) error {
			working.Add(1)
			defer working.Add(-1)
			if started.Add(1) == 8 {
				return fail()
			}
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond)
			return errors.New("a later error")
		}, coord.Delay(time.Minute))
	}
	matches(t, run(func() error { return errWork }), errWork)
	equal(t, strings.Contains(run(func() error { runtime.Goexit(); return nil }).Error(), "without returning"), true)
	report := fmt.Sprint(panicOf(func() { run(func() error { panic(errWork) }) }))
	equal(t, strings.HasPrefix(report, errWork.Error()) && strings.Contains(report, "group_test.go"), true)
}

func TestJoin_WithoutShards_Registers_AndExcludesOtherCounts(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{TTL: time.Hour})
	group := must(client.Group(ctx, t.Name()))
	leave, _ := background(t, func(ctx context.Context) error { return client.Join(ctx, t.Name(), "here", 0, nil) })
	eventually(t, "it is listed", func() bool { return len(must(group.Workers())) == 1 })
	for shards, refusal := range map[int]error{1: coord.ErrLockModeMismatch, 4097: coord.ErrInvalidArgument} {
		_, _, result := join(t, client, "", shards)
		matches(t, receive(t, result), refusal)
	}
	leave()
	eventually(t, "it has left", func() bool { return len(must(group.Workers())) == 0 })
}

func TestShardOf_IsTheCRC32(t *testing.T) {
	equal(t, coord.ShardOf("123456789", 1000), 0xcbf43926%1000)
}
