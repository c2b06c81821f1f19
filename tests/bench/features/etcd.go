//go:build etcd

package main

import (
	"context"
	"os"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/pkg/transport"
)

var client = connect()

func connect() *clientv3.Client {
	setting := func(name string) string { return os.Getenv("COORDCTL_" + name) }
	config := clientv3.Config{Endpoints: []string{setting("ENDPOINTS")}, Username: setting("USER"), Password: setting("PASSWORD")}
	files := transport.TLSInfo{TrustedCAFile: setting("TLS_CA"), CertFile: setting("TLS_CERT"), KeyFile: setting("TLS_KEY")}
	if files.TrustedCAFile != "" {
		config.TLS = must(files.ClientConfig())
	}
	return must(clientv3.New(config))
}

func (b *batch) round(feature string) {
	switch feature {
	case "get":
		b.checkAll(must(client.Get(ctx, b.keys[0])))
	case "put":
		b.count(uint64(must(client.Put(ctx, b.keys[0], b.text)).Header.Revision) > b.revision)
	case "txn":
		var puts []clientv3.Op
		for _, key := range b.keys {
			puts = append(puts, clientv3.OpPut(key, b.text))
		}
		absent := clientv3.Compare(clientv3.Version(b.prefix), "=", 0)
		b.right += len(must(client.Txn(ctx).If(absent).Then(puts...).Commit()).Responses)
	case "list":
		b.checkAll(must(client.Get(ctx, b.prefix, clientv3.WithPrefix())))
	case "watch":
		watching, stop := context.WithCancel(ctx)
		defer stop()
		updates := client.Watch(watching, b.prefix, clientv3.WithPrefix(), clientv3.WithRev(int64(b.revision+1)))
		for seen := 0; seen < len(b.keys); {
			update := <-updates
			for _, event := range must(update.Events, update.Err()) {
				b.check(seen, string(event.Kv.Key), event.Kv.Value)
				seen++
			}
		}
	}
}

func (b *batch) checkAll(list *clientv3.GetResponse) {
	for position, item := range list.Kvs {
		b.check(position, string(item.Key), item.Value)
	}
}
