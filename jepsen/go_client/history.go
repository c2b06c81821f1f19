// The history of this process, in the format that ../client/history.h describes.

package main

import (
	"encoding/json"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"unsafe"
)

type object = map[string]any

// CLOCK_MONOTONIC in nanoseconds. Go's own monotonic time starts with the process.
func now() int64 {
	const clockMonotonic = 1
	var clock syscall.Timespec
	_, _, errno := syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, clockMonotonic, uintptr(unsafe.Pointer(&clock)), 0)
	if errno != 0 {
		fatal(errno)
	}
	return clock.Nano()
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
	outcome, name := classify(err)
	o.write("outcome", outcome, object{"error": name, "message": err.Error()})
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
