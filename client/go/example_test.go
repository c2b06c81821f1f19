package coord_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"coord"
)

// run runs an example against the cluster in COORDCTL_ENDPOINTS.
func run(example func(context.Context, *coord.Client) error) {
	client, err := coord.New(coord.Config{})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	if err := example(context.Background(), client); err != nil {
		fmt.Println(err)
	}
}

func ExampleClient_Lock() {
	run(func(ctx context.Context, client *coord.Client) error {
		lock, err := client.Lock(ctx, "reports", coord.Wait(5*time.Second))
		if err != nil {
			return err // coord.ErrLockBusy after 5 s
		}
		defer lock.Release()
		_, err = client.Put(lock.Context(), "report/latest", []byte("42 pages"), coord.Guard(lock))
		fmt.Println("held:", lock.Held())
		return err
	})
	// Output: held: true
}

func ExampleClient_Txn() {
	run(func(ctx context.Context, client *coord.Client) error {
		done, err := client.Txn(ctx, coord.Txn{
			If:   []coord.Condition{coord.Absent("job/owner")},
			Then: []coord.Op{coord.OpPut("job/owner", []byte("ada")), coord.OpIncrement("job/claims", 1)},
		})
		if errors.Is(err, coord.Unknown) {
			return fmt.Errorf("the job may have been claimed: %w", err)
		}
		fmt.Println("claimed:", done.Succeeded)
		return err
	})
	// Output: claimed: true
}

func ExampleClient_Watch() {
	run(func(ctx context.Context, client *coord.Client) error {
		lease, err := client.Lease(ctx, 10*time.Second)
		if err != nil {
			return err
		}
		defer lease.Revoke()
		if _, err := client.Put(ctx, "workers/7", []byte("10.0.0.7"), coord.WithLease(lease.ID())); err != nil {
			return err
		}

		watcher, err := client.Watch(ctx, coord.Prefix("workers/"), coord.ListFirst())
		if err != nil {
			return err
		}
		defer watcher.Close()
		update, err := watcher.Next() // the existing keys; each further call waits for a change
		for _, event := range update.Events {
			fmt.Println(event.Key, string(event.Value), event.Deleted)
		}
		return err
	})
	// Output: workers/7 10.0.0.7 false
}
