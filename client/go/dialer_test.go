package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"sync/atomic"
	"testing"
	"time"
)

func TestDialer_KeepsTheLastAddresses_UntilALookupSucceeds(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	client, _ := New(Config{IgnoreEnvironment: true, Endpoints: listener.Addr().String()})
	defer client.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	slow, respond := context.WithCancel(ctx)
	defer respond()
	var lookups atomic.Int32
	client.dialer.lookUp = func(context.Context, string) ([]string, error) {
		switch lookups.Add(1) {
		case 1:
			return []string{"127.0.0.2", "127.0.0.1"}, nil // the first refuses
		case 2:
			return nil, errors.New("DNS is down")
		}
		<-slow.Done()
		return []string{"127.0.0.3"}, nil
	}
	for lookups.Load() < 3 {
		socket, err := client.dialer.dial(ctx, "member.test:"+port)
		if err != nil {
			t.Fatal(err)
		}
		socket.Close()
	}
	for respond(); ctx.Err() == nil; {
		if addresses, _ := client.dialer.resolve(ctx, "member.test"); len(addresses) == 1 {
			return
		}
	}
	t.Fatal("the new address is not used")
}

func TestDialer_OfAClientThatStays_StartsAtAnyAddressOfAName(t *testing.T) {
	firsts := map[string]int{}
	for i := 0; i < 600; i++ {
		client, _ := New(Config{IgnoreEnvironment: true, Endpoints: "members.test", Stay: true})
		client.dialer.lookUp = func(context.Context, string) ([]string, error) { return []string{"a", "b", "c"}, nil }
		addresses, _ := client.dialer.resolve(context.Background(), "members.test")
		firsts[addresses[0]]++
		client.Close()
	}
	if firsts["a"] < 130 || firsts["b"] < 130 || firsts["c"] < 130 { // six standard deviations
		t.Error(firsts)
	}
}

func TestTiming_NameWithSeveralAddresses_IsRefused_OnlyForTwoClusters(t *testing.T) {
	if tier := os.Getenv("COORD_TEST_TIER"); tier != "" && tier != "timing" {
		t.SkipNow()
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(listener.Addr().String())
	for i, cluster := range []string{"7", "7", "0", "silent", "8"} { // nobody listens at 127.0.0.6
		cluster := cluster
		if i > 0 {
			if listener, err = net.Listen("tcp", fmt.Sprintf("127.0.0.%d:%s", i+1, port)); err != nil {
				t.Fatal(err)
			}
		}
		defer listener.Close()
		if cluster != "silent" {
			go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set(clusterHeader, cluster)
				fmt.Fprintf(w, `{"cluster": %q, "leader": "1", "count": 1}`, cluster)
			}))
		}
	}
	timeout := 20 * time.Second
	count := func(hosts ...string) error {
		client, _ := New(Config{IgnoreEnvironment: true, Endpoints: "members.test:" + port, Timeout: timeout})
		defer client.Close()
		client.dialer.lookUp = func(context.Context, string) ([]string, error) { return hosts, nil }
		_, err := client.Count(context.Background(), All())
		return err
	}
	began := time.Now()
	if err := count("127.0.0.1", "127.0.0.2", "127.0.0.3", "127.0.0.4", "127.0.0.6"); err != nil || time.Since(began) > 3*time.Second {
		t.Error(err, time.Since(began))
	}
	if err := count("127.0.0.1", "127.0.0.2", "127.0.0.5"); !errors.Is(err, ErrWrongCluster) {
		t.Error(err)
	}
	timeout = 400 * time.Millisecond
	if err := count("127.0.0.1", "127.0.0.4"); err != nil {
		t.Error(err)
	}
}

func TestDialer_VerifiesTheName_WithoutItsFinalDot(t *testing.T) {
	server := httptest.NewTLSServer(nil) // its certificate is for example.com
	defer server.Close()
	address := server.Listener.Addr().String()
	ip, port, _ := net.SplitHostPort(address)
	settings := server.Client().Transport.(*http.Transport).TLSClientConfig
	client, _ := New(Config{IgnoreEnvironment: true, Endpoints: address, TLS: settings})
	defer client.Close()
	client.dialer.lookUp = func(context.Context, string) ([]string, error) { return []string{ip}, nil }
	for name, valid := range map[string]bool{"example.com.": true, "other.test": false} {
		if socket, err := client.dialer.dial(context.Background(), name+":"+port); (err == nil) != valid {
			t.Error(name, err)
		} else if err == nil {
			socket.Close()
		}
	}
}
