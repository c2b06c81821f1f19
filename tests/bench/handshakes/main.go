// The generator of the benchmark handshakes: each client connects with TLS, gets /version, closes
// the connection, and starts again. It prints the counts as JSON.
//
// It is in Go because a handshake costs OpenSSL 3.0's client more than it costs etcd's server.
package main

import (
	"bufio"
	"crypto/tls"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

func main() {
	endpoint := flag.String("endpoint", "127.0.0.1:4701", "HOST:PORT")
	certFile := flag.String("tls-cert", "", "the client's certificate file")
	keyFile := flag.String("tls-key", "", "the key file of that certificate")
	clients := flag.Int("clients", 16, "connections at a time")
	duration := flag.Duration("duration", 5*time.Second, "how long to begin connections")
	flag.Parse()
	certificate, err := tls.LoadX509KeyPair(*certFile, *keyFile)
	if err != nil {
		log.Fatal(err)
	}
	// Verifying would take processor time from the server. The curve is the same with any Go.
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, InsecureSkipVerify: true,
		CurvePreferences: []tls.CurveID{tls.X25519}}
	var done, fails atomic.Int64
	var running sync.WaitGroup
	begin := time.Now()
	for i := 0; i < *clients; i++ {
		running.Add(1)
		go func() {
			defer running.Done()
			for time.Since(begin) < *duration {
				if err := visit(*endpoint, config); err == nil {
					done.Add(1)
				} else if fails.Add(1) == 1 {
					log.Print("the first failure: ", err)
				}
			}
		}()
	}
	running.Wait()
	fmt.Printf(`{"done":%d,"fails":%d,"seconds":%f}`+"\n", done.Load(), fails.Load(), time.Since(begin).Seconds())
}

func visit(endpoint string, config *tls.Config) error {
	deadline := time.Now().Add(10 * time.Second)
	connection, err := tls.DialWithDialer(&net.Dialer{Deadline: deadline}, "tcp", endpoint, config)
	if err != nil {
		return err
	}
	defer connection.Close()
	connection.SetDeadline(deadline)
	fmt.Fprintf(connection, "GET /version HTTP/1.1\r\nHost: %s\r\n\r\n", endpoint)
	response, err := http.ReadResponse(bufio.NewReader(connection), nil)
	if err == nil && response.StatusCode != http.StatusOK {
		return fmt.Errorf("status %s", response.Status)
	}
	return err
}
