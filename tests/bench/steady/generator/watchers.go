package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/etcdserver/etcdserverpb"
	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

const watchedKey = "bench/watched"

var watchedBytes atomic.Int64 // received by all watchers

// puts is the quiet writer.
func puts() func(int) object {
	return putter(func(number int) string { return fmt.Sprint("bench/", number) })
}

// watchedPuts changes one key, which each client watches on a connection of its own.
func watchedPuts() func(int) object {
	dialing := make(chan struct{}, 32)
	scratch := make([]byte, 1<<20) // shared, because nobody looks at it
	connect(func() bool {
		dialing <- struct{}{}
		link := openWatch()
		<-dialing
		go func() {
			for {
				size, err := link.Read(scratch)
				if watchedBytes.Add(int64(size)); err != nil {
					return
				}
			}
		}()
		return true
	})
	return putter(func(int) string { return watchedKey })
}

func putter(name func(number int) string) func(int) object {
	client := etcdClient()
	return func(number int) object {
		last := int64(0)
		return func(ctx context.Context) (time.Time, error) {
			response, err := client.Put(ctx, name(number), string(newValue()))
			if err == nil {
				last, err = response.Header.Revision, expect(response.Header.Revision > last, "a put's revision")
			}
			return time.Now(), err
		}
	}
}

// openWatch returns the TCP connection of a watch that needs no further message from its client.
// Decrypting and decoding all events would take more processor time than the member has.
func openWatch() net.Conn {
	link := must(net.Dial("tcp", *endpoint))
	stream, scheme := link, "http"
	if config := tlsConfig(); config != nil {
		config.ServerName, _, _ = net.SplitHostPort(*endpoint)
		config.NextProtos = []string{"h2"}
		stream, scheme = tls.Client(link, config), "https"
	}
	var headers bytes.Buffer
	encoder := hpack.NewEncoder(&headers)
	for _, field := range [][2]string{{":method", "POST"}, {":scheme", scheme}, {":authority", *endpoint},
		{":path", "/etcdserverpb.Watch/Watch"}, {"content-type", "application/grpc"}, {"te", "trailers"}} {
		encoder.WriteField(hpack.HeaderField{Name: field[0], Value: field[1]})
	}
	message := must((&etcdserverpb.WatchRequest{RequestUnion: &etcdserverpb.WatchRequest_CreateRequest{
		CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte(watchedKey)}}}).Marshal())

	// A failed write shows as a failed read.
	stream.Write([]byte(http2.ClientPreface))
	framer := http2.NewFramer(stream, stream)
	framer.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: math.MaxInt32})
	framer.WriteWindowUpdate(0, 1<<30)
	framer.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: headers.Bytes(), EndHeaders: true})
	framer.WriteData(1, false, append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...))
	for {
		switch frame := must(framer.ReadFrame()).(type) {
		case *http2.SettingsFrame:
			if !frame.IsAck() {
				framer.WriteSettingsAck()
			}
		case *http2.HeadersFrame:
			must(true, expect(!frame.StreamEnded(), "the answer to a watch"))
		case *http2.DataFrame:
			return link
		}
	}
}
