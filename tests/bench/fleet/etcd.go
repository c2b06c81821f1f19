//go:build etcd

package main

import (
	"errors"
	"os"
	"strings"

	"go.etcd.io/etcd/clientv3"
	"go.etcd.io/etcd/clientv3/concurrency"
	"go.etcd.io/etcd/pkg/transport"
)

// claim returns why a new client has lost the lock or its place.
func claim(_, name string, report func(string)) (err error) {
	setting := func(name string) string { return os.Getenv("COORDCTL_" + name) }
	config := clientv3.Config{
		Endpoints: strings.Split(setting("ENDPOINTS"), ","),
		Username:  setting("USER"),
		Password:  setting("PASSWORD"),
	}
	files := transport.TLSInfo{TrustedCAFile: setting("TLS_CA"), CertFile: setting("TLS_CERT"), KeyFile: setting("TLS_KEY")}
	if files.TrustedCAFile != "" {
		if config.TLS, err = files.ClientConfig(); err != nil {
			return err
		}
	}
	client, err := clientv3.New(config)
	if err != nil {
		return err
	}
	session, err := concurrency.NewSession(client, concurrency.WithTTL(10))
	if err != nil {
		return err
	}
	// A waiter's Lock does not return when its session ends.
	failed := make(chan error, 1)
	go func() {
		if err := concurrency.NewMutex(session, name).Lock(client.Ctx()); err != nil {
			failed <- err
		} else {
			report("held")
		}
	}()
	select {
	case err := <-failed:
		return err
	case <-session.Done():
		return errors.New("the session has ended")
	}
}
