package coord

import (
	"context"
	"hash/maphash"
	"math"
	"sync"
	"time"
)

const forever = time.Duration(math.MaxInt64)

// race runs up to count rivals, until one returns true. The next starts after the gap, or when one
// returns false. The first always runs, and all have ended when race returns.
func race(ctx context.Context, count int, gap time.Duration, run func(ctx context.Context, i int) bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var rivals sync.WaitGroup
	defer rivals.Wait()
	ended := make(chan struct{}, count)
	for i := 0; i == 0 || (i < count && ctx.Err() == nil); i++ {
		rivals.Add(1)
		go func(i int) {
			defer rivals.Done()
			if run(ctx, i) {
				cancel()
			}
			ended <- struct{}{}
		}(i)
		timer := time.NewTimer(gap)
		select {
		case <-timer.C:
		case <-ended:
			timer.Stop()
		}
	}
}

// onDone calls react when the context ends, but not after stop has returned.
func onDone(ctx context.Context, react func()) (stop func()) {
	stopped := make(chan struct{})
	go func() {
		select {
		case <-ctx.Done():
			react()
			<-stopped
		case <-stopped:
		}
	}()
	return func() { stopped <- struct{}{} }
}

// sleep reports whether the time has passed before the context ended.
func sleep(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}

// random returns a number from 0 up to the limit, exclusive. Before Go 1.20, math/rand gives every
// process the same numbers.
func random[T int | time.Duration](limit T) T {
	return T(new(maphash.Hash).Sum64() % uint64(limit))
}

func shuffle[T any](list []T) {
	for i := range list {
		j := random(i + 1)
		list[i], list[j] = list[j], list[i]
	}
}

func clamp[T int | int64 | time.Duration](d, least, most T) T {
	if d < least {
		return least
	}
	if d > most {
		return most
	}
	return d
}
