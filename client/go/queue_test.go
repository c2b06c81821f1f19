package coord_test

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

// burst makes that many reads at once, and returns how many have succeeded.
func burst(client *coord.Client, count int, timeout time.Duration) int {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var served atomic.Int32
	var calls sync.WaitGroup
	for i := 0; i < count; i++ {
		calls.Add(1)
		go func() {
			defer calls.Done()
			if failure(client.Count(limited, coord.Key("a"))) == nil {
				served.Add(1)
			}
		}()
	}
	calls.Wait()
	return int(served.Load())
}

func TestTiming_CallsThatTimeOutAfterTheirSending_KeepTheirConnections_AndTheirMember(t *testing.T) {
	timing(t)
	f := startFacade(t, 3)
	client := f.connect(t, time.Minute)
	f.suffer(at("/v1/kv/", late(400*time.Millisecond)))
	for i := 0; i < 8; i++ {
		equal(t, burst(client, 64, 150*time.Millisecond), 0)
	}
	if others := f.members[1].opened.Load() + f.members[2].opened.Load(); f.closed() > 0 || others > 2 || f.opened() > 2*64 {
		t.Fatal(f.closed(), others, f.opened())
	}
}

func TestTiming_QueuedCall_WithTooLittleTimeLeft_IsNotSent(t *testing.T) {
	timing(t)
	f := startFacade(t, 1)
	client := f.connect(t, time.Minute)
	f.suffer(at("/v1/kv/", late(300*time.Millisecond)))
	equal(t, burst(client, 10*64, 20*time.Second), 10*64)
	var sent atomic.Int32
	f.suffer(at("/v1/kv/", counted(&sent, late(300*time.Millisecond))))
	burst(client, 2*64, 450*time.Millisecond)
	equal(t, sent.Load(), 64)
}

func TestTiming_Burst_BehindAStall_IsServedInTheRestOfItsTime(t *testing.T) {
	timing(t)
	f := startFacade(t, 1)
	client := f.connect(t, time.Minute)
	over := time.Now().Add(4 * time.Second)
	f.suffer(func(w http.ResponseWriter, r *http.Request, forward http.Handler) {
		time.Sleep(time.Until(over))
		forward.ServeHTTP(w, r)
	})
	equal(t, burst(client, 4*64, 7*time.Second), 4*64)
}
