// The history of this process, in the format that ../client/history.h describes.

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/mvcc/mvccpb"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type object = map[string]any

var errStaleToken = errors.New("the lock's key is gone")

// The errors after which etcd's users take a write as not applied, with their names in the
// history. After any other error the outcome is unknown.
var refusals = map[error]string{
	rpctypes.ErrNoLeader:        "noLeader",
	rpctypes.ErrTooManyRequests: "overloaded",
	rpctypes.ErrNoSpace:         "storageFull",
	rpctypes.ErrLeaseNotFound:   "leaseNotFound",
	errStaleToken:               "staleToken",
}

// The name of an error that is not a refusal. No fault explains "other", so the judges report it.
func nameOf(err error) string {
	code := status.Code(err)
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		code = known.Code()
	}
	switch {
	case code == codes.Unavailable:
		return "unavailable"
	case code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded):
		return "deadlineExceeded"
	case code == codes.Canceled || errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, io.EOF): // a renewal was sent on a broken stream
		return "connectionLost"
	}
	return "other"
}

// CLOCK_MONOTONIC in nanoseconds. Go's own monotonic time starts with the process.
func now() int64 {
	var clock unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_MONOTONIC, &clock); err != nil {
		fatal(err)
	}
	return clock.Nano()
}

// Null if the key does not exist.
func record(kv *mvccpb.KeyValue) any {
	if kv == nil {
		return nil
	}
	return object{"value": string(kv.Value), "revision": kv.ModRevision,
		"created": kv.CreateRevision, "version": kv.Version}
}

// Safe for concurrent use.
type history struct {
	client  string
	last    atomic.Uint64
	writing sync.Mutex
}

type operation struct {
	history *history
	id      string
}

func (h *history) begin(name string, arguments object) operation {
	begun := operation{h, fmt.Sprintf("%s.%d", h.client, h.last.Add(1))}
	begun.write("op", name, arguments)
	return begun
}

func (o operation) succeed(answer object) {
	o.write("outcome", "ok", answer)
}

func (o operation) fail(err error) {
	for refusal, name := range refusals {
		if errors.Is(err, refusal) {
			o.write("outcome", "notApplied", object{"error": name, "message": err.Error()})
			return
		}
	}
	o.write("outcome", "unknown", object{"error": nameOf(err), "message": err.Error()})
}

// Records something that happened in the course of the operation, such as the events of a watch.
func (o operation) observe(what string, details object) {
	o.write("observed", what, details)
}

func (o operation) write(name, value string, rest object) {
	line := object{"id": o.id, "at": now(), name: value}
	for field, content := range rest {
		line[field] = content
	}
	o.history.writing.Lock()
	defer o.history.writing.Unlock()
	// An incomplete history would be judged as if it were complete.
	if err := json.NewEncoder(os.Stdout).Encode(line); err != nil {
		fatal(err)
	}
}
