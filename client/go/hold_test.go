package coord

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"
)

// As after SIGCONT: the deadline has passed, and no goroutine has noticed it yet.
func TestHold_PastItsDeadline_IsLostWithoutATimer(t *testing.T) {
	for name, lost := range map[string]func(*hold) bool{
		"Held":         func(h *hold) bool { return !h.Held() },
		"Context.Err":  func(h *hold) bool { return h.Context().Err() != nil },
		"Context.Done": func(h *hold) bool { h.Context().Done(); return h.ctx.Err() != nil },
	} {
		h := &hold{session: &session{validUntil: uptime(), stop: func() {}}}
		h.ctx, h.cancel = context.WithCancel(context.Background())
		if h.session.hold = h; !lost(h) {
			t.Error(name, "has missed the deadline")
		}
	}
}

// As after a suspend: the clock has jumped, and nobody asks.
func TestHold_WhoseDeadlineJumps_IsEndedInTheBackground(t *testing.T) {
	h := &hold{session: &session{validUntil: uptime() + time.Hour, stop: func() {}}}
	h.ctx, h.cancel = context.WithCancel(context.Background())
	h.session.hold = h
	deadlines.add(h.session)
	time.Sleep(10 * time.Millisecond)
	h.session.mu.Lock()
	h.session.validUntil -= time.Hour
	h.session.mu.Unlock()
	select {
	case <-h.ctx.Done():
	case <-time.After(30 * time.Second):
		t.Error("the context has not ended")
	}
}

// A stalledContext blocks in Value while its user holds the mutex.
type stalledContext struct {
	context.Context
	sync.Mutex
}

func (c *stalledContext) Value(key any) any {
	c.Lock()
	defer c.Unlock()
	return c.Context.Value(key)
}

func TestHold_WhoseParentContextBlocks_DelaysNoOtherLoss(t *testing.T) {
	cancellable, cancel := context.WithCancel(context.Background())
	defer cancel()
	stalled := &stalledContext{Context: cancellable}
	var holds []*hold
	for _, parent := range []context.Context{stalled, context.Background()} {
		h, _ := newHold(parent, &session{validUntil: forever, stop: func() {}}, claim{}, 0)
		holds = append(holds, h)
	}
	stalled.Lock()
	defer stalled.Unlock()
	for _, h := range holds {
		h.session.validUntil = uptime()
		go deadlines.add(h.session)
		select {
		case <-h.ctx.Done():
		case <-time.After(30 * time.Second):
			t.Fatal("the context has not ended")
		}
	}
}

// Renewals need the directory's mutex.
func TestCancelledCall_RunsNoCodeOfItsContextInTheDirectory(t *testing.T) {
	client, err := New(Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	cancelled, cancel := context.WithCancel(context.Background())
	cancel()
	stalled := &stalledContext{Context: cancelled}
	stalled.Lock()
	defer time.AfterFunc(10*time.Second, stalled.Unlock).Stop()
	if _, _, err := client.directory.take(stalled, &request{}, client.newContest()); err == nil || stalled.TryLock() {
		t.Error("it has waited for the context, or has not failed:", err)
	}
}

// Renewals need the client's mutex for new connections and for shared requests.
func TestClose_RunsNoCodeOfAContextUnderTheClientsMutex(t *testing.T) {
	t.Parallel()
	client, _ := New(Config{})
	cancellable, cancel := context.WithCancel(context.Background())
	defer cancel()
	stalled := &stalledContext{Context: cancellable}
	bound, _ := client.bind(stalled)
	stalled.Lock()
	defer stalled.Unlock()
	go client.Close()
	<-bound.Done()
	finishes(t, func() { client.spawn(func() {}) })
}

func TestLoop_RunsNoCodeOfAContextUnderItsMutex(t *testing.T) {
	t.Parallel()
	client, _ := New(Config{})
	defer client.Close()
	cancellable, cancel := context.WithCancel(context.Background())
	defer cancel()
	stalled := &stalledContext{Context: cancellable}
	l := client.newLoop(stalled, "")
	stalled.Lock()
	defer stalled.Unlock()
	go l.fail(ErrInternal)
	<-l.ctx.Done()
	finishes(t, func() { l.err(l.ctx) })
}

// A stalledSocket is like one with TLS and a full send buffer: Close waits to send an alert.
type stalledSocket struct {
	net.Conn
	drained chan struct{}
}

func (s stalledSocket) Close() error {
	<-s.drained
	return nil
}

func TestSocket_WhoseCloseBlocks_DoesNotBlockTheDirectory(t *testing.T) {
	t.Parallel()
	client, _ := New(Config{})
	defer client.Close()
	socket := stalledSocket{drained: make(chan struct{})}
	defer close(socket.drained)
	finishes(t, func() { client.directory.release(&connection{target: &target{}, socket: socket}, nil, func() {}) })
}

func finishes(t *testing.T, task func()) {
	t.Helper()
	done := make(chan struct{})
	go func() { task(); close(done) }()
	select {
	case <-done:
	case <-time.After(20 * time.Second):
		t.Error("it is blocked")
	}
}
