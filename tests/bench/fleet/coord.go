//go:build !etcd

package main

import (
	"context"
	"fmt"

	"coord.example/coord.git/client/go"
)

// claim returns why a new client has lost the lock, or has stopped campaigning.
func claim(verb, name string, report func(string)) error {
	client, err := coord.New(coord.Config{})
	if err != nil {
		return err
	}
	if verb == "lead" {
		return client.Lead(context.Background(), name, "", func(ctx context.Context, term *coord.Leadership) error {
			report("held")
			<-ctx.Done()
			report(fmt.Sprintf("lost %q", term.Err()))
			return nil
		})
	}
	lock, err := client.Lock(context.Background(), name)
	if err != nil {
		return err
	}
	report("held")
	<-lock.Context().Done()
	return lock.Err()
}
