// One client process of a run with --protocol etcd: the workloads of ../client, on etcd's own Go
// client. Its history goes to standard output; the load lasts until standard input ends.
package main

import (
	"flag"
	"fmt"
	"io"
	"math/rand"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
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

var workloads = map[string]workload{
	"registers": {regular: registers, last: readAll("r/")},
	"set":       {regular: set, last: readSet},
	"bank":      {regular: bank, last: readAll("b/")},
	"watch":     {regular: watchedWrites, last: readAll("w/"), first: watch},
	"lock":      {regular: lock, last: readAll("l/")},
	"election":  {regular: election, last: readAll("e/"), first: observe},
	"lease":     {regular: lease},
}

const workers = 3

func fatal(reason any) {
	fmt.Fprintln(os.Stderr, "etcd-client:", reason)
	os.Exit(1)
}

func connect(endpoints string) *clientv3.Client {
	// The history has every error, so the client need not log them.
	quiet := zap.NewProductionConfig()
	quiet.Level.SetLevel(zap.ErrorLevel)
	client, err := clientv3.New(clientv3.Config{
		Endpoints:            strings.Split(endpoints, ","),
		DialKeepAliveTime:    10 * time.Second, // the least that gRPC allows
		DialKeepAliveTimeout: timeout,
		DialOptions:          []grpc.DialOption{grpc.WithBackoffMaxDelay(time.Second)},
		LogConfig:            &quiet,
	})
	if err != nil {
		fatal(err)
	}
	return client
}

func main() {
	endpoints := flag.String("endpoints", "", "HOST:PORT,... of the members")
	name := flag.String("client", "c1", "name of this process in the history")
	seed := flag.Int64("seed", 0, "random seed of the workers")
	flag.Parse()
	chosen, known := workloads[flag.Arg(0)]
	if !known || flag.NArg() != 1 || *endpoints == "" {
		fmt.Fprintln(os.Stderr, "usage: etcd-client --endpoints HOST:PORT,... [OPTIONS] WORKLOAD")
		flag.PrintDefaults()
		os.Exit(2)
	}

	client := connect(*endpoints)
	recorded := &history{client: *name}
	var over atomic.Bool
	newWorker := func(number int) *worker {
		return &worker{client: client, history: recorded, over: &over,
			name:   fmt.Sprintf("%s-%d", *name, number),
			random: rand.New(rand.NewSource(*seed*1000 + int64(number)))}
	}
	var running sync.WaitGroup
	for number := 0; number < workers; number++ {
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
		chosen.last(newWorker(workers))
	}
}
