// The loads of the contract's driver for Go.
package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"coord.example/coord.git/client/go"
)

func (c claim) reads(client *coord.Client, rate int) {
	var served atomic.Int64
	read := func() {
		if _, err := client.Get(context.Background(), c.name); err != nil {
			c.report("failed", err)
		} else if served.Add(1)%100 == 0 {
			c.report("served", nil)
		}
	}
	if rate == 0 {
		for caller := 0; caller < 64; caller++ {
			go func() {
				for {
					read()
				}
			}()
		}
		return
	}
	for began, started := time.Now(), 0; ; time.Sleep(5 * time.Millisecond) {
		for due := int(time.Since(began).Seconds() * float64(rate)); started < due; started++ {
			go read()
		}
	}
}

func (c claim) keepLocks(client *coord.Client, count int) {
	for number := 0; number < count; number++ {
		go func(name string) {
			lock, err := client.Lock(context.Background(), name)
			if err == nil {
				c.report("served", nil)
				<-lock.Context().Done()
				err = lock.Err()
			}
			c.report("failed", err)
		}(fmt.Sprint(c.name, "/", number))
	}
}
