package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"coord.example/coord.git/client/go"
)

// One call of Lead, Join or View.
type loop struct {
	claim
	client            *coord.Client
	code, id          string
	shards            int
	ttl, returnWithin time.Duration
}

// The error of a shard's work.
type poison int

func (poison) Error() string { return "poison" }

func (l loop) run(kind string) {
	ctx, cancel := context.WithCancel(context.Background())
	if l.code == "sigterm" {
		ctx, _ = signal.NotifyContext(ctx, syscall.SIGTERM)
		defer os.Exit(0)
	}
	go func() {
		<-l.end
		cancel()
	}()
	var options []coord.LockOption
	if l.id != "-" {
		options = append(options, coord.OnError(l.onError))
	}
	switch kind {
	case "view":
		l.report("ended", l.view(ctx))
	case "lead":
		l.report("ended", l.client.Lead(ctx, l.name, "value", func(ctx context.Context, held *coord.Leadership) error {
			return l.start(ctx, 0, held.Token())
		}, options...))
	default:
		if l.id != "-" {
			options = append(options, coord.WorkerID(l.id), coord.ReturnWithin(l.returnWithin))
		}
		l.report("ended", l.client.Join(ctx, l.name, l.id, l.shards, func(ctx context.Context, held *coord.Shard) error {
			defer l.save(held)
			return l.start(ctx, held.Number(), held.Token())
		}, options...))
	}
}

func (l loop) view(ctx context.Context) error {
	view, err := l.client.View(ctx, l.name+"/")
	for err == nil {
		var change coord.Change
		if change, err = view.Next(ctx); err != nil {
			break
		}
		var all coord.ListResult
		if all, err = view.List(); err != nil {
			break
		}
		detail := " 0"
		if change.Current {
			detail = " 1"
		}
		for _, item := range all.Items {
			detail += fmt.Sprintf(" %s=%s", item.Key, item.Value)
		}
		fmt.Println(l.name, "saw", now(), all.Revision, detail)
	}
	return err
}

var groups = map[string]*coord.Group{}

func route(client *coord.Client, name, key string) (err error) {
	if groups[name] == nil {
		if groups[name], err = client.Group(context.Background(), name); err != nil {
			return err
		}
	}
	owner, err := groups[name].OwnerOf(key)
	if errors.Is(err, coord.ErrLockNotFound) {
		_, err = fmt.Println(name, "routed", now(), "-")
	} else if err == nil {
		fmt.Println(name, "routed", now(), owner.Shard, owner.Token, owner.Value)
	}
	return err
}

func (l loop) save(held *coord.Shard) {
	if l.code == "saves" {
		key := fmt.Sprintf("%s/%d", l.name, held.Number())
		l.client.Put(context.Background(), key, []byte(fmt.Sprint(held.Token())), coord.Guard(held))
	}
}

func (l loop) start(ctx context.Context, shard int, token uint64) error {
	if strings.HasPrefix(l.code, "nests") {
		l.nest(ctx, token)
		return nil
	}
	if l.code != "threads" {
		return l.work(ctx, shard, token)
	}
	result := make(chan error)
	go func() { result <- l.work(ctx, shard, token) }()
	return <-result
}

func (l loop) work(ctx context.Context, shard int, token uint64) error {
	note := func(event string) { fmt.Println(l.name, event, now(), shard, token) }
	note("granted")
	defer note("stopped")
	for {
		select {
		case <-ctx.Done():
			note("signalled")
			time.Sleep(l.ttl / 50)
			l.block(shard, "hangs")
			return nil
		case <-time.After(200 * time.Millisecond):
		}
		switch {
		case l.cued(shard, "exit"):
			os.Exit(0)
		case l.cued(shard, "blocks-on-error"):
			note("failed")
			return poison(shard)
		case l.cued(shard, "throws"), l.cued(shard, "uncaught"):
			note("failed")
			panic(poison(shard))
		}
	}
}

// The inner work has only the inner context.
func (l loop) nest(ctx context.Context, token uint64) {
	note := func(event string) { fmt.Println(l.name, event, now(), 0, token) }
	step := func(ctx context.Context) bool {
		if time.Sleep(200 * time.Millisecond); ctx.Err() != nil {
			return false
		}
		note("worked")
		return true
	}
	innerWork := func(ctx context.Context, _ *coord.Run) error {
		for note("entered"); step(ctx); {
		}
		return nil
	}
	name, ttl := fmt.Sprint(l.name, ".", token), coord.TTL(l.ttl)
	if strings.Contains(l.code, "long") {
		ttl = coord.TTL(30 * l.ttl)
	}
	for note("granted"); step(ctx); {
		if strings.HasSuffix(l.code, "job") {
			l.client.RunOnce(ctx, name, innerWork, coord.RunID("v42"), ttl)
		} else if lock, err := l.client.Lock(ctx, name, ttl); err == nil {
			innerWork(lock.Context(), nil)
			lock.Release()
		}
	}
	note("stopped")
}

func (l loop) onError(err error) {
	failure := &coord.ShardError{}
	shard := 0
	if errors.As(err, &failure) {
		shard = failure.Shard.Number()
	}
	fmt.Println(l.name, "reported", now(), shard, 0)
	l.block(shard, "blocks-on-error")
}

func (l loop) cued(shard int, code string) bool {
	if l.code != code {
		return false
	}
	_, err := os.Stat(fmt.Sprintf("/run/cues/%s.%d", l.name, shard))
	return err == nil
}

func (l loop) block(shard int, code string) {
	for l.cued(shard, code) {
		time.Sleep(100 * time.Millisecond)
	}
}
