//go:build etcd

// A workaround for clientv3 3.4: after progress to a revision, it resumes a watch at that revision
// instead of the next, and so requests an event again. This corrects the request. No response is
// filtered, so every duplicate in a history is the server's.

package main

import (
	"context"
	"sync/atomic"

	"go.etcd.io/etcd/clientv3"
	pb "go.etcd.io/etcd/etcdserver/etcdserverpb"
	"google.golang.org/grpc"
)

// A watcher for one watch.
func newWatcher(client *clientv3.Client) clientv3.Watcher {
	remote := pb.NewWatchClient(client.ActiveConnection())
	return clientv3.NewWatchFromWatchClient(&resumingClient{remote: remote}, client)
}

type resumingClient struct {
	remote   pb.WatchClient
	progress atomic.Int64 // the revision of the last progress response, on any stream
}

func (c *resumingClient) Watch(ctx context.Context, options ...grpc.CallOption) (pb.Watch_WatchClient, error) {
	stream, err := c.remote.Watch(ctx, options...)
	if err != nil {
		return nil, err
	}
	return resumingStream{stream, &c.progress}, nil
}

type resumingStream struct {
	pb.Watch_WatchClient
	progress *atomic.Int64
}

func (s resumingStream) Send(request *pb.WatchRequest) error {
	if create := request.GetCreateRequest(); create != nil && create.StartRevision == s.progress.Load() {
		create.StartRevision++
	}
	return s.Watch_WatchClient.Send(request)
}

func (s resumingStream) Recv() (*pb.WatchResponse, error) {
	response, err := s.Watch_WatchClient.Recv()
	if err == nil && len(response.Events) == 0 && !response.Created && !response.Canceled {
		s.progress.Store(response.Header.Revision)
	}
	return response, err
}
