// The driver for Go. ../../README.md has its protocol.
package main

import (
	"bufio"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"time"

	coord "coord.example/coord.git/client/go"
)

var ctx = context.Background()

type call struct {
	number string
	finish chan struct{}
}

func create(settings []string) (*coord.Client, error) {
	var c coord.Config
	var ttl string
	fields := map[string]*string{"login": &c.Login, "endpoints": &c.Endpoints, "tls_ca": &c.CAFile, "tls_cert": &c.CertFile,
		"tls_key": &c.KeyFile, "user": &c.User, "password": &c.Password, "token": &c.Token, "ttl": &ttl}
	os.Clearenv()
	for _, each := range settings {
		if name, value, _ := strings.Cut(each, "="); name < "a" {
			os.Setenv("COORDCTL_"+name, value)
		} else {
			*fields[name] = value
		}
	}
	c.TTL, _ = time.ParseDuration(ttl + "s")
	return coord.New(c)
}

func (c call) perform(verb string, client *coord.Client, name, value, next string) (any, error) {
	switch verb {
	case "get":
		item, err := client.Get(ctx, name)
		if errors.Is(err, coord.ErrNotFound) {
			err = nil
		}
		return string(item.Value), err
	case "describe":
		it, err := client.Get(ctx, name)
		return fmt.Sprint(it.CreateRevision, it.ModRevision, it.Version, " ", string(it.Value)), err
	case "put":
		result, err := client.Put(ctx, name, []byte(value))
		return result.Revision, err
	case "cas":
		result, err := client.Txn(ctx, coord.Txn{If: []coord.Condition{coord.Value(name, "=", []byte(value))},
			Then: []coord.Op{coord.OpPut(name, []byte(next))}})
		return map[bool]int{true: 1}[result.Succeeded], err
	case "increment":
		return client.Increment(ctx, name, 1)
	case "count":
		return client.Count(ctx, coord.Prefix(name))
	case "delete":
		result, err := client.Delete(ctx, name)
		return result.Deleted, err
	case "leader":
		leader, err := client.Leader(ctx, name)
		return leader.Value, err
	case "renew":
		id, _ := strconv.ParseUint(name, 10, 64)
		return client.RenewLease(ctx, coord.LeaseID(id))
	case "lock":
		return "", c.hold(client.Lock(ctx, name))
	case "campaign":
		leadership, err := client.Campaign(ctx, name, "v")
		if err != nil {
			return "", err
		}
		return "", c.hold(leadership.Lock, nil)
	case "lead":
		return "", client.Lead(ctx, name, "v", func(ctx context.Context, it *coord.Leadership) error { return c.work(ctx, it.Token()) })
	case "job":
		return client.RunOnce(ctx, name, func(ctx context.Context, it *coord.Run) error { return c.work(ctx, it.Token()) }, coord.RunID("1"))
	case "join":
		return "", client.Join(ctx, name, "v", 1, func(ctx context.Context, it *coord.Shard) error { return c.work(ctx, it.Token()) })
	case "watch":
		after, _ := strconv.ParseUint(value, 10, 64)
		watch, err := client.Watch(ctx, coord.Key(name), coord.After(after))
		var update coord.Update
		for c.report("started", ""); err == nil; update, err = watch.Next() {
			for _, event := range update.Events {
				c.report("saw", string(event.Value))
			}
		}
		return "", err
	case "observe":
		observer, err := client.Observe(ctx, name)
		for c.report("started", ""); err == nil; c.report("saw", "") {
			_, err = observer.Next()
		}
		return "", err
	case "view":
		view, err := client.View(ctx, name)
		for c.report("started", ""); err == nil; c.report("saw", "") {
			_, err = view.Next(ctx)
		}
		return "", err
	}
	client.Close()
	return "", nil
}

func (c call) hold(lock *coord.Lock, err error) error {
	if err != nil {
		return err
	}
	c.work(lock.Context(), lock.Token())
	return lock.Release()
}

func (c call) work(ctx context.Context, token uint64) error {
	c.report("granted", token)
	select {
	case <-ctx.Done():
		c.report("lost", "")
	case <-c.finish:
	}
	return nil
}

func (c call) end(result any, err error) {
	var failure *coord.Error
	if errors.As(err, &failure) {
		c.report("trace", fmt.Sprintf("%+v %+v", err, errors.Unwrap(err)))
		c.report("ended", fmt.Sprint(string(failure.Code), " ", string(failure.Outcome), " ", err))
	} else if err != nil {
		c.report("ended", err)
	} else {
		c.report("ended", fmt.Sprint("ok ", result))
	}
}

func (c call) report(event string, text any) {
	fmt.Println(c.number, event, strings.Join(strings.Fields(fmt.Sprint(text)), " "))
}

func main() {
	net.DefaultResolver.Dial = func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no DNS") }
	clients, calls := map[string]*coord.Client{}, map[string]call{}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		words := strings.Split(lines.Text(), " ")
		var texts []string
		for _, word := range words[2:] {
			text, _ := hex.DecodeString(word)
			texts = append(texts, string(text))
		}
		c := call{words[0], make(chan struct{})}
		switch words[1] {
		case "finish":
			close(calls[c.number].finish)
		case "new":
			client, err := create(texts[1:])
			clients[texts[0]] = client
			c.end("", err)
		default:
			client, texts := clients[texts[0]], append(texts, "", "", "")
			calls[c.number] = c
			go func() { c.end(c.perform(words[1], client, texts[1], texts[2], texts[3])) }()
		}
	}
}
