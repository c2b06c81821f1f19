package coord

import (
	"context"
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
