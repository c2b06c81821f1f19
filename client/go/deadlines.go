package coord

// The end of sessions that were not renewed in time. Timers do not count suspend, so that needs
// polling, and all clients of a process share one goroutine for it.

import (
	"sync"
	"time"
)

// This bounds how late a context ends after a resume.
const expiryCheckInterval = 100 * time.Millisecond

var deadlines deadlineWatch

type deadlineWatch struct {
	mu       sync.Mutex
	sessions []*session // watch runs while there are any
}

// add watches a session until it has ended.
func (w *deadlineWatch) add(s *session) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.sessions = append(w.sessions, s); len(w.sessions) == 1 {
		go w.watch()
	}
}

func (w *deadlineWatch) watch() {
	for pause, more := time.Duration(0), true; more; {
		time.Sleep(pause)
		w.mu.Lock()
		now, next := uptime(), uptime()+expiryCheckInterval
		valid := w.sessions[:0]
		for _, s := range w.sessions {
			if left, err := s.remainingAt(now); err == nil {
				valid, next = append(valid, s), clamp(now+left, 0, next)
			}
		}
		if len(valid) < len(w.sessions) {
			w.sessions = append([]*session(nil), valid...) // so that the others can be collected
		}
		pause, more = next-uptime(), len(valid) > 0
		w.mu.Unlock()
	}
}
