// The contract's driver for Go. ../clients.py describes its input and output.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strings"
	"syscall"
	"time"
	"unsafe"

	"coord.example/coord.git/client/go"
)

type claim struct {
	name    string
	end     chan struct{}
	granted chan *coord.Lock // for a later write
}

// CLOCK_MONOTONIC in nanoseconds. Go's own monotonic time starts with the process.
func now() int64 {
	var clock syscall.Timespec
	syscall.RawSyscall(syscall.SYS_CLOCK_GETTIME, 1, uintptr(unsafe.Pointer(&clock)), 0)
	return clock.Nano()
}

func (c claim) report(event string, err error) {
	var failure *coord.Error
	if errors.As(err, &failure) {
		fmt.Println(c.name, event, now(), string(failure.Code), string(failure.Outcome), err)
	} else if err != nil {
		fmt.Println(c.name, event, now(), err)
	} else {
		fmt.Println(c.name, event, now())
	}
}

func (c claim) acquire(ctx context.Context, client *coord.Client, kind string, options []coord.LockOption) (*coord.Lock, error) {
	if kind == "lock" {
		return client.Lock(ctx, c.name, options...)
	}
	leadership, err := client.Campaign(ctx, c.name, "value", options...)
	if err != nil {
		return nil, err
	}
	return leadership.Lock, nil
}

func (c claim) run(client *coord.Client, kind string, options []coord.LockOption) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	returned := make(chan struct{})
	go func() {
		select {
		case <-c.end:
			cancel()
		case <-returned:
		}
	}()
	lock, err := c.acquire(ctx, client, kind, options)
	close(returned)
	if err != nil {
		return err
	}
	c.granted <- lock
	fmt.Println(c.name, "stopped", c.work(lock))
	return lock.Release()
}

// Returns the last time at which the lock counted as held.
func (c claim) work(lock *coord.Lock) int64 {
	heldAt, signal := now(), lock.Context().Done()
	fmt.Println(c.name, "granted", heldAt, lock.Token())
	for askedAt := now(); lock.Held(); askedAt = now() {
		heldAt = askedAt
		if c.end == nil {
			return heldAt
		}
		select {
		case <-c.end:
			c.end = nil
		case <-time.After(100 * time.Millisecond):
		}
	}
	if <-signal; errors.Is(lock.Err(), coord.ErrLockLost) {
		c.report("lost", lock.Err())
	}
	return heldAt
}

func (c claim) callJob(client *coord.Client, run coord.LockOption, fails bool) {
	job, _, _ := strings.Cut(c.name, "#")
	_, err := client.RunOnce(context.Background(), job, func(ctx context.Context, run *coord.Run) error {
		fmt.Println(c.name, "granted", now(), run.Token(), run.Attempt(), run.Key())
		select {
		case <-ctx.Done():
		case <-c.end:
			if c.report("completed", nil); fails {
				return poison(0)
			}
		}
		return nil
	}, run)
	c.report("ended", err)
}

func (c claim) holdStubbornly(client *coord.Client, kind, code string, ttl time.Duration, options []coord.LockOption) error {
	work := func(ctx context.Context, token uint64) {
		put := func(event, key string) {
			_, err := client.Put(ctx, key, []byte("late"))
			c.report(event, err)
		}
		fmt.Println(c.name, "granted", now(), token)
		select {
		case <-ctx.Done():
			c.report("lost", nil)
			<-c.end
		case <-c.end:
		}
		switch code {
		case "overwrites":
			put("wrote", c.name)
		case "hurries":
			for number := 0; number < 8; number++ {
				go put("saved", fmt.Sprint(c.name, "/", number))
			}
			time.Sleep(ttl / 100)
		}
		c.report("stopped", nil)
	}
	if kind == "job" {
		_, err := client.RunOnce(context.Background(), c.name, func(ctx context.Context, run *coord.Run) error {
			work(ctx, run.Token())
			return nil
		}, append(options, coord.RunID("v42"))...)
		return err
	}
	lock, err := c.acquire(context.Background(), client, kind, options)
	if err != nil {
		return err
	}
	work(lock.Context(), lock.Token())
	return lock.Release()
}

func (c claim) callKey(client *coord.Client, kind string, after uint64) (err error) {
	switch ctx := context.Background(); kind {
	case "put":
		_, err = client.Put(ctx, c.name, []byte("value"))
	case "get":
		_, err = client.Get(ctx, c.name)
	default:
		var watcher *coord.Watcher
		for watcher, err = client.Watch(ctx, coord.Key(c.name), coord.After(after)); err == nil; {
			if _, err = watcher.Next(); err == nil {
				c.report("served", nil)
			}
		}
	}
	return err
}

func main() {
	input := bufio.NewReader(os.Stdin)
	readDuration := func() time.Duration {
		var count int64
		if _, err := fmt.Fscan(input, &count); err != nil {
			log.Fatal(err)
		}
		return time.Duration(count) * time.Millisecond
	}
	ttl := readDuration()
	client, err := coord.New(coord.Config{TTL: ttl, Timeout: readDuration()})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	claims := map[string]claim{}
	for {
		var command, name string
		if _, err := fmt.Fscan(input, &command, &name); err != nil {
			return
		}
		switch c := claims[name]; command {
		case "end":
			close(c.end)
		case "lead", "join", "view":
			l := loop{claim: claim{name: name, end: make(chan struct{})}, client: client, ttl: ttl}
			if _, err := fmt.Fscan(input, &l.code, &l.shards, &l.id); err != nil {
				log.Fatal(err)
			}
			l.returnWithin, claims[name] = readDuration(), l.claim
			go l.run(command)
		case "route":
			var key string
			if _, err := fmt.Fscan(input, &key); err != nil {
				log.Fatal(err)
			}
			if err := route(client, name, key); err != nil {
				log.Fatal(err)
			}
		case "job":
			var id string
			var windowMs, fails int
			if _, err := fmt.Fscan(input, &id, &windowMs, &fails); err != nil {
				log.Fatal(err)
			}
			run := coord.RunID(id)
			if id == "-" {
				run = coord.Window(time.Duration(windowMs) * time.Millisecond)
			}
			claims[name] = claim{name: name, end: make(chan struct{})}
			go claims[name].callJob(client, run, fails == 1)
		case "stubborn":
			var kind, code string
			var delayMs time.Duration
			if _, err := fmt.Fscan(input, &kind, &delayMs, &code); err != nil {
				log.Fatal(err)
			}
			c = claim{name: name, end: make(chan struct{})}
			claims[name] = c
			options := []coord.LockOption{coord.Delay(delayMs * time.Millisecond)}
			go func() { c.report("ended", c.holdStubbornly(client, kind, code, ttl, options)) }()
		case "reads", "locks":
			var number int
			if _, err := fmt.Fscan(input, &number); err != nil {
				log.Fatal(err)
			}
			if c.name = name; command == "reads" {
				go c.reads(client, number)
			} else {
				go c.keepLocks(client, number)
			}
		case "put", "get", "watch":
			var revision uint64
			if _, err := fmt.Fscan(input, &revision); err != nil {
				log.Fatal(err)
			}
			c.name = name
			go func() { c.report("ended", c.callKey(client, command, revision)) }()
		case "read":
			c.name = name
			c.report("asked", nil)
			_, err := client.Get(context.Background(), name, coord.Stale())
			c.report("ended", err)
		case "write":
			go func() {
				_, err := client.Put(context.Background(), name, []byte("late"), coord.Guard(<-c.granted))
				c.report("wrote", err)
			}()
		default:
			var options []coord.LockOption
			if delay := readDuration(); delay > 0 {
				options = append(options, coord.Delay(delay))
			}
			if wait := readDuration(); wait > 0 {
				options = append(options, coord.Wait(wait))
			}
			c = claim{name, make(chan struct{}), make(chan *coord.Lock, 1)}
			claims[name] = c
			go func() { c.report("ended", c.run(client, command, options)) }()
		}
	}
}
