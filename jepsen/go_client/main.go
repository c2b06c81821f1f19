// One client process of a run: workloads of ../client, on the client in client/go or, with the build
// tag etcd, on etcd's own. Its history goes to standard output; the load lasts until standard input
// ends.
package main

import (
	"flag"
	"fmt"
	"io"
	"math/rand"
	"os"
	"sync"
	"sync/atomic"
)

type task func(*worker)

type workload struct {
	regular task
	last    task // run by one more worker after the others have finished
	first   task // what the first worker does instead
}

func readAll(prefix string) task {
	return func(w *worker) { w.readAtTheEnd(prefix) }
}

func fatal(reason any) {
	fmt.Fprintln(os.Stderr, "go-client:", reason)
	os.Exit(1)
}

func main() {
	endpoints := flag.String("endpoints", "", "HOST:PORT,... of the members")
	name := flag.String("client", "c1", "name of this process in the history")
	seed := flag.Int64("seed", 0, "random seed of the workers")
	workers := flag.Int("workers", 3, "number of goroutines")
	pauseMs := flag.Int("pause-ms", 20, "mean time between two operations of a worker")
	flag.Parse()
	chosen, known := workloads[flag.Arg(0)]
	if !known || flag.NArg() != 1 || *endpoints == "" {
		fmt.Fprintln(os.Stderr, "usage: go-client --endpoints HOST:PORT,... [OPTIONS] WORKLOAD")
		flag.PrintDefaults()
		os.Exit(2)
	}

	client := connect(*endpoints, *name)
	defer client.Close()
	recorded := &history{client: *name}
	var over atomic.Bool
	newWorker := func(number int) *worker {
		return &worker{client: client, history: recorded, over: &over, pauseMs: *pauseMs, number: number,
			name:   fmt.Sprintf("%s-%d", *name, number),
			random: rand.New(rand.NewSource(*seed*1000 + int64(number)))}
	}
	var running sync.WaitGroup
	for number := 0; number < *workers; number++ {
		work := chosen.regular
		if number == 0 && chosen.first != nil {
			work = chosen.first
		}
		running.Add(1)
		go func(w *worker) {
			defer running.Done()
			work(w)
		}(newWorker(number))
	}
	if _, err := io.Copy(io.Discard, os.Stdin); err != nil {
		fatal(err)
	}
	over.Store(true)
	running.Wait()
	if chosen.last != nil {
		chosen.last(newWorker(*workers))
	}
}
