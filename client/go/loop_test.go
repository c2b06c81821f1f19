package coord_test

// How Lead, Join and View treat the user's code: the work's errors, work that hangs, and the log.

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
	"coord.example/coord.git/client/go/coordtest"
)

// A journal is a log's writer. Without a buffer, it blocks until the test takes the line.
type journal chan string

func (j journal) Write(line []byte) (int, error) {
	j <- string(line)
	return len(line), nil
}

func (j journal) logger() *log.Logger { return log.New(j, "", 0) }

func (j journal) await(t *testing.T, parts ...string) {
	t.Helper()
	for missing := true; missing; {
		line := receive(t, j)
		missing = false
		for _, part := range parts {
			missing = missing || !strings.Contains(line, part)
		}
	}
}

func TestJoin_WhoseLogBlocks_StillHandsOver_AndLeaves(t *testing.T) {
	t.Parallel()
	proxy, lines := startProxy(t, shared), make(journal)
	proxy.inject("GET /v1/groups", inTurn(refuse(507, "storageFull")))
	proxyClient := connect(t, coord.Config{Endpoints: proxy.address, ErrorLog: lines.logger()})
	first, leave, left := join(t, proxyClient, "first", 1)
	close(receive(t, first).finish)
	second, _, _ := join(t, connect(t, coord.Config{}), "second", 1)
	leave()
	close(receive(t, second).finish)
	matches(t, receive(t, left), context.Canceled)
	lines.await(t, "storageFull")
}

func TestView_WhoseLogBlocks_StaysReadable_AndCloses(t *testing.T) {
	t.Parallel()
	proxy, lines := startProxy(t, shared), make(journal)
	proxy.inject("GET /v1/kv", inTurn(refuse(507, "storageFull")))
	_, result := background(t, func(ctx context.Context) error {
		client := must(coord.New(coord.Config{Endpoints: proxy.address, ErrorLog: lines.logger()}))
		defer client.Close()
		return failure(must(client.View(ctx, t.Name())).List())
	})
	matches(t, receive(t, result), nil)
	lines.await(t, "storageFull")
}

func TestJoin_AfterTheSignal_LogsTheWorksError_AndReturnsThatOfTheShutdown(t *testing.T) {
	t.Parallel()
	lines, started := make(journal, 16), make(chan int, 16)
	client := connect(t, coord.Config{TTL: time.Hour, ErrorLog: lines.logger()})
	leave, left := background(t, func(ctx context.Context) error {
		return client.Join(ctx, t.Name(), "", 2, func(ctx context.Context, shard *coord.Shard) error {
			started <- shard.Number()
			<-ctx.Done()
			return errWork
		})
	})
	receive(t, started)
	receive(t, started)
	second, _, _ := join(t, client, "second", 2)
	moved := receive(t, second)
	leave()
	err, unsaved := receive(t, left), new(coord.ShardError)
	matches(t, err, context.Canceled, errWork)
	equal(t, errors.As(err, &unsaved) && unsaved.Shard.Number() != moved.Number(), true)
	equal(t, len(lines), 2) // before Join returns, because the process may end then
	lines.await(t, fmt.Sprint("shard ", moved.Number()), errWork.Error())
}

func TestLead_AfterALoss_OnlyLogsTheWorksError_ButNotAfterItsOwnRelease(t *testing.T) {
	t.Parallel()
	server, lines, terms := coordtest.Start(t), make(journal, 16), 0
	client := connect(t, coord.Config{Endpoints: server.Endpoint, ErrorLog: lines.logger()})
	matches(t, client.Lead(ctx, "l", "", func(ctx context.Context, leadership *coord.Leadership) error {
		if terms++; terms == 1 {
			server.BreakElection("l")
			return fmt.Errorf("flattened: %v", failure(client.Put(ctx, "k", nil, coord.Guard(leadership))))
		}
		defer leadership.Release()
		return errWork
	}), errWork)
	equal(t, terms, 2)
	lines.await(t, "flattened")
}

func TestLoops_OutlastARefusalOfTheirOwnToken_ButNotOfAnother(t *testing.T) {
	t.Parallel()
	server := coordtest.Start(t)
	proxy := startProxy(t, server.Endpoint)
	proxy.inject("version=", inTurn(silence)) // so that only the write shows the break
	client := connect(t, coord.Config{Endpoints: proxy.address, TTL: time.Hour, ErrorLog: quiet})
	writer := connect(t, coord.Config{Endpoints: server.Endpoint})
	runs := 0
	work := func(own coord.Guardian, breakIt func()) error {
		if runs++; runs%2 == 0 {
			own = coord.LockToken("another", 1)
		} else {
			breakIt()
		}
		return fmt.Errorf("saving: %w", failure(writer.Put(ctx, "k", nil, coord.Guard(own))))
	}
	matches(t, client.Lead(ctx, "l", "", func(_ context.Context, leadership *coord.Leadership) error {
		return work(coord.ElectionToken("l", leadership.Token()), func() { server.BreakElection("l") })
	}), coord.ErrStaleToken)
	equal(t, runs, 2)
	matches(t, client.Join(ctx, "g", "", 1, func(_ context.Context, shard *coord.Shard) error {
		defer proxy.CloseClientConnections()
		return work(coord.ShardToken("g", 0, shard.Token()), func() { server.BreakShard("g", 0) })
	}), coord.ErrStaleToken)
	equal(t, runs, 4)
}

func TestJoin_NamesTheShardThatHasFailed(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	err := client.Join(ctx, t.Name(), "", 4, func(ctx context.Context, shard *coord.Shard) error {
		if shard.Number() != 2 {
			return nil
		}
		return failure(client.Get(ctx, "no such key"))
	})
	var cause *coord.Error
	matches(t, err, coord.ErrNotFound)
	equal(t, []bool{errors.As(err, &cause), strings.Contains(err.Error(), "shard 2 of")}, []bool{true, true})
}

func TestJoin_WhoseWorkHangs_SaysSo(t *testing.T) {
	t.Parallel()
	lines := make(journal, 16)
	client := connect(t, coord.Config{Timeout: time.Second, ErrorLog: lines.logger()})
	jobs, _, _ := join(t, client, "", 1)
	hung := receive(t, jobs)
	other := connect(t, coord.Config{})
	group := must(other.Group(ctx, t.Name()))
	matches(t, other.RevokeLease(ctx, must(group.Workers())[0].Session), nil)
	lines.await(t, "shard 0 of", "has not returned")
	close(hung.finish)
	close(receive(t, jobs).finish)
}

// A lateContext has ended, but the contexts that derive from it do not know yet.
type lateContext struct {
	context.Context
	ended atomic.Bool
}

func (c *lateContext) Err() error {
	if c.ended.Load() {
		return context.Canceled
	}
	return nil
}

func TestLoops_TakeTheEndOfTheCallersContextAsTheSignal_BeforeItReachesTheWork(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{ErrorLog: quiet})
	for _, run := range []func(context.Context, func() error) error{
		func(ctx context.Context, work func() error) error {
			return client.Lead(ctx, t.Name(), "", func(context.Context, *coord.Leadership) error { return work() })
		},
		func(ctx context.Context, work func() error) error {
			return client.Join(ctx, t.Name(), "", 1, func(context.Context, *coord.Shard) error { return work() })
		},
	} {
		inner, cancel := context.WithCancel(ctx)
		caller := &lateContext{Context: inner}
		_, result := background(t, func(context.Context) error {
			return run(caller, func() error {
				caller.ended.Store(true)
				time.AfterFunc(100*time.Millisecond, cancel)
				return errWork
			})
		})
		matches(t, receive(t, result), context.Canceled)
	}
}
