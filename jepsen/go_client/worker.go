// What a worker does with either client.

package main

import (
	"fmt"
	"math/rand"
	"sync/atomic"
	"time"
)

const (
	timeout      = 3 * time.Second
	pageKeys     = 5 // few, so that most lists have several pages
	lockWait     = 4 * time.Second
	electionName = "e/0"
)

type worker struct {
	client  *client
	history *history
	over    *atomic.Bool // the load has ended
	pauseMs int          // mean time between two operations
	number  int          // within its process
	name    string
	random  *rand.Rand
	made    int
}

func (w *worker) timeLeft() bool {
	return !w.over.Load()
}

// Pauses for a random time, so that workers interleave in many ways and histories stay small.
func (w *worker) rest() {
	time.Sleep(time.Duration(w.random.Intn(2*w.pauseMs+1)) * time.Millisecond)
}

// A string that is unique across all processes of the run.
func (w *worker) unique() string {
	w.made++
	return fmt.Sprintf("%s-%d", w.name, w.made)
}

// Reads all keys with that prefix once the load has ended: what was acknowledged must be there.
func (w *worker) readAtTheEnd(prefix string) {
	for tries := 0; tries < 10 && w.list(prefix) == nil; tries++ {
		w.rest()
	}
}

func watchedWrites(w *worker) {
	for ; w.timeLeft(); w.rest() {
		key := fmt.Sprintf("w/%d", w.random.Intn(10))
		if w.random.Intn(5) == 0 {
			w.del(key)
		} else {
			w.put(key, w.unique(), noLease)
		}
	}
}
