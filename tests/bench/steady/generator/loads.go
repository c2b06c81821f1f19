package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"math/rand"
	"net"
	"sync"
	"time"

	"coord.example/coord.git/client/go"
	"github.com/samuel/go-zookeeper/zk"
	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/pkg/transport"
	"go.uber.org/zap"
)

var (
	endpoint   = flag.String("endpoint", "", "HOST:PORT of the member")
	valueBytes = flag.Int("value-bytes", 0, "size of a value")
	clients    = flag.Int("clients", 1, "watchers of the updates, or clients that share another load")
	ca         = flag.String("tls-ca", "", "the CA's file; turns TLS on")
	cert       = flag.String("tls-cert", "", "the user's certificate file")
	key        = flag.String("tls-key", "", "the user's key file")
)

// A load connects its clients, and returns the constructor of its objects.
var loads = map[string]func() func(int) object{
	"updates": updates, "locks": locks, "etcd-locks": etcdLocks, "zookeeper": znodes,
	"puts": puts, "watched-puts": watchedPuts}

func updates() func(int) object {
	var inboxes sync.Map // for each key, a channel with the events of all watchers
	connect(func() bool {
		watch := etcdClient().Watch(context.Background(), "bench/", clientv3.WithPrefix(), clientv3.WithPrevKV(),
			clientv3.WithCreatedNotify())
		created := <-watch
		go func() {
			var last int64
			for response := range watch {
				for _, event := range response.Events {
					inbox, _ := inboxes.Load(string(event.Kv.Key))
					if event.Kv.ModRevision <= last {
						event = nil // repeated, or out of order
					} else {
						last = event.Kv.ModRevision
					}
					inbox.(chan *clientv3.Event) <- event
				}
			}
		}()
		return must(true, created.Err())
	})
	client := etcdClient()
	return func(number int) object {
		name, inbox, revision := fmt.Sprint("bench/", number), make(chan *clientv3.Event, 2**clients), int64(0)
		inboxes.Store(name, inbox)
		return func(ctx context.Context) (time.Time, error) {
			value, previous := newValue(), revision
			response, err := client.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(name), "=", previous)).
				Then(clientv3.OpPut(name, string(value))).Else(clientv3.OpGet(name)).Commit()
			answered := time.Now()
			if err != nil {
				return answered, err
			}
			revision = response.Header.Revision
			err = expect(response.Succeeded && revision > previous, "the update of "+name)
			for i := 0; i < *clients && err == nil; i++ {
				event := <-inbox
				err = expect(event != nil && event.Kv.ModRevision == revision && bytes.Equal(event.Kv.Value, value) &&
					(previous == 0 || event.PrevKv != nil && event.PrevKv.ModRevision == previous), "an event of "+name)
			}
			return answered, err
		}
	}
}

func locks() func(int) object {
	all := connect(func() *coord.Client {
		client := must(coord.New(coord.Config{Endpoints: *endpoint, Stay: true, TLS: tlsConfig()}))
		return must(client, must(client.Lock(context.Background(), fmt.Sprint("bench/first", rand.Int()))).Release())
	})
	return fenced(func(ctx context.Context, client int, name string) (uint64, error) {
		lock, err := all[client].Lock(ctx, name)
		if err != nil {
			return 0, err
		}
		return lock.Token(), lock.Release()
	})
}

func etcdLocks() func(int) object {
	all := connect(func() *concurrency.Session {
		return must(concurrency.NewSession(etcdClient(), concurrency.WithTTL(10)))
	})
	return fenced(func(ctx context.Context, client int, name string) (uint64, error) {
		lock := concurrency.NewMutex(all[client], name)
		if err := lock.Lock(ctx); err != nil {
			return 0, err
		}
		return uint64(lock.Header().Revision), lock.Unlock(ctx)
	})
}

// fenced makes objects of a function that acquires and releases a lock, and returns its token.
func fenced(cycle func(ctx context.Context, client int, name string) (uint64, error)) func(int) object {
	return func(number int) object {
		name, last := fmt.Sprint("bench/", number), uint64(0)
		return func(ctx context.Context) (time.Time, error) {
			token, err := cycle(ctx, number%*clients, name)
			if err == nil {
				last, err = token, expect(token > last, "the token of "+name)
			}
			return time.Now(), err
		}
	}
}

func znodes() func(int) object {
	dial := func(network, address string, _ time.Duration) (net.Conn, error) {
		if config := tlsConfig(); config != nil {
			return tls.Dial(network, address, config)
		}
		return net.Dial(network, address)
	}
	all := connect(func() *zk.Conn {
		session, _, err := zk.Connect([]string{*endpoint}, 10*time.Second, zk.WithDialer(dial), zk.WithLogInfo(false))
		must(session, err)
		_, _, err = session.Exists("/bench")
		return must(session, err)
	})
	return func(number int) object {
		session, path, version := all[number%*clients], fmt.Sprint("/bench", number), int32(-1)
		return func(context.Context) (time.Time, error) {
			if version++; version == 0 {
				_, err := session.Create(path, newValue(), 0, zk.WorldACL(zk.PermAll))
				return time.Now(), err
			}
			stat, err := session.Set(path, newValue(), -1)
			if err == nil {
				err = expect(stat.Version == version && int(stat.DataLength) == *valueBytes, "the Stat of "+path)
			}
			return time.Now(), err
		}
	}
}

// connect creates all clients concurrently, because each may need several slow round trips.
func connect[T any](create func() T) (all []T) {
	created := make(chan T)
	for i := 0; i < *clients; i++ {
		go func() { created <- create() }()
	}
	for len(all) < *clients {
		all = append(all, <-created)
	}
	return all
}

func etcdClient() *clientv3.Client {
	silent := zap.NewProductionConfig() // the default logs every failure
	silent.OutputPaths = nil
	client := must(clientv3.New(clientv3.Config{Endpoints: []string{*endpoint}, TLS: tlsConfig(), LogConfig: &silent}))
	must(client.Get(context.Background(), "bench")) // the member has then applied the user's rights
	return client
}

func tlsConfig() *tls.Config {
	if *ca == "" {
		return nil
	}
	return must(transport.TLSInfo{TrustedCAFile: *ca, CertFile: *cert, KeyFile: *key}.ClientConfig())
}

func newValue() []byte {
	value := make([]byte, *valueBytes)
	rand.Read(value)
	return value
}

func expect(right bool, what string) error {
	if !right {
		return fmt.Errorf("%w: %s", errWrong, what)
	}
	return nil
}
