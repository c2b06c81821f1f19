// The generator of `steady`. It connects, and prints an empty JSON object. For each line
// `RATE WARMUP SECONDS` of its input, it then starts RATE requests a second, and prints their figures.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"sort"
	"time"
)

const timeout = 5 * time.Second

var errWrong = errors.New("wrong result")

// An object is a key, lock or znode. Each call makes one request for it, and returns when the
// response arrived. Calls do not overlap, and none follows a failure, so the right result is known.
type object func(context.Context) (time.Time, error)

// A pool reuses its objects in turn. It grows if few are idle, so no request waits for another.
type pool struct {
	create func(number int) object
	idle   chan object
	size   int
}

func main() {
	flag.Parse()
	objects := pool{create: loads[flag.Arg(0)](), idle: make(chan object, 1<<16)}
	fmt.Println("{}")
	for {
		var rate, warmup, seconds float64
		if _, err := fmt.Scan(&rate, &warmup, &seconds); err != nil {
			return
		}
		fmt.Printf("%s\n", must(json.Marshal(objects.run(rate, int(rate*warmup), int(rate*seconds)+1))))
	}
}

// run counts failures during the warm-up too. A failed request has the timeout as its latency.
func (p *pool) run(rate float64, unmeasured, measured int) map[string]float64 {
	latencies := make([]float64, unmeasured+measured)
	outcomes := make(chan error, len(latencies))
	start := time.Now()
	for i := range latencies {
		due := start.Add(time.Duration(float64(i) / rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		if len(p.idle) < 20 {
			p.idle <- p.create(p.size)
			p.size++
		}
		go func(request object, milliseconds *float64) {
			latency, err := attempt(request, due)
			if err == nil {
				p.idle <- request
			}
			*milliseconds = latency.Seconds() * 1000
			outcomes <- err
		}(<-p.idle, &latencies[i])
	}
	var fails, wrong float64
	for range latencies {
		if err := <-outcomes; errors.Is(err, errWrong) {
			if wrong++; wrong == 1 {
				log.Print(err)
			}
		} else if err != nil {
			if fails++; fails == 1 {
				log.Print("first failure: ", err)
			}
		}
	}
	latencies = latencies[unmeasured:]
	sort.Float64s(latencies)
	return map[string]float64{"requests": float64(unmeasured + measured), "fails": fails + wrong, "wrong": wrong,
		"watched_mb": float64(watchedBytes.Swap(0)) / 1e6,
		"min_ms":     latencies[0], "p50_ms": latencies[measured/2], "p99_ms": latencies[measured*99/100]}
}

// attempt enforces the timeout itself, because not every client's calls take a context.
func attempt(request object, due time.Time) (time.Duration, error) {
	ctx, cancel := context.WithDeadline(context.Background(), due.Add(timeout))
	defer cancel()
	var answered time.Time
	var err error
	done := make(chan struct{})
	go func() {
		answered, err = request(ctx)
		close(done)
	}()
	select {
	case <-ctx.Done():
		return timeout, errors.New("no response or no event within the timeout")
	case <-done:
	}
	if err != nil {
		return timeout, err
	}
	return answered.Sub(due), nil
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func init() {
	log.SetOutput(os.Stderr) // etcd's packages redirect it
	log.SetFlags(0)
	log.SetPrefix("  " + os.Getenv("SIDE") + ": ")
}
