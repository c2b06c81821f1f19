//go:build etcd

// etcd's own Go client: its workloads, its settings, and its errors in the history.

package main

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/etcdserver/api/v3rpc/rpctypes"
	"go.etcd.io/etcd/mvcc/mvccpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

type client = clientv3.Client

const noLease = clientv3.NoLease

var workloads = map[string]workload{
	"registers": {regular: registers, last: readAll("r/")},
	"set":       {regular: set, last: readSet},
	"bank":      {regular: bank, last: readAll("b/")},
	"watch":     {regular: watchedWrites, last: readAll("w/"), first: watch},
	"lock":      {regular: lock, last: readAll("l/")},
	"election":  {regular: election, last: readAll("e/"), first: observe},
	"lease":     {regular: lease},
}

func connect(endpoints, _ string) *clientv3.Client {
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

var errStaleToken = errors.New("the lock's key is gone")

// The errors after which etcd's users take a write as not applied, with their names in the
// history. After any other error the outcome is unknown.
var refusals = map[error]string{
	rpctypes.ErrNoLeader:        "noLeader",
	rpctypes.ErrTooManyRequests: "overloaded",
	rpctypes.ErrNoSpace:         "storageFull",
	rpctypes.ErrLeaseNotFound:   "leaseNotFound",
	errStaleToken:               "staleToken",
}

// The name of an error that is not a refusal. No fault explains "other", so the judges report it.
func nameOf(err error) string {
	code := status.Code(err)
	var known rpctypes.EtcdError
	if errors.As(err, &known) {
		code = known.Code()
	}
	switch {
	case code == codes.Unavailable:
		return "unavailable"
	case code == codes.DeadlineExceeded || errors.Is(err, context.DeadlineExceeded):
		return "deadlineExceeded"
	case code == codes.Canceled || errors.Is(err, context.Canceled):
		return "cancelled"
	case errors.Is(err, io.EOF): // a renewal was sent on a broken stream
		return "connectionLost"
	}
	return "other"
}

func classify(err error) (outcome, name string) {
	for refusal, name := range refusals {
		if errors.Is(err, refusal) {
			return "notApplied", name
		}
	}
	return "unknown", nameOf(err)
}

// Null if the key does not exist.
func record(kv *mvccpb.KeyValue) any {
	if kv == nil {
		return nil
	}
	return object{"value": string(kv.Value), "revision": kv.ModRevision,
		"created": kv.CreateRevision, "version": kv.Version}
}
