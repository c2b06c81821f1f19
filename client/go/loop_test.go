package coord_test

// How Lead, Join and View treat the user's code: the work's errors, work that hangs, and the log.

import (
	"context"
	"log"
	"strings"
	"testing"

	"coord"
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
