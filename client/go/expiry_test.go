package coord_test

import (
	"errors"
	"testing"
	"time"

	"coord.example/coord.git/client/go"
)

func TestRemaining_IsInEveryRead_ButNotInAView(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	const key = "expiry/remaining"
	must(client.Put(ctx, key, nil, coord.WithTTL(time.Hour)))
	for _, read := range []coord.KeyValue{
		must(client.Get(ctx, key)).KeyValue,                   // from the headers
		must(client.Get(ctx, key, coord.KeysOnly())).KeyValue, // by encoding/json
		must(client.List(ctx, coord.Key(key))).Items[0],       // by the scanner
	} {
		equal(t, read.Remaining.Round(10*time.Minute), time.Hour)
	}
	view := must(client.View(ctx, key))
	defer view.Close()
	equal(t, must(view.Get(key)).Remaining, 0)
}

func TestKey_WithATTL_KeepsItThroughAPut_OnlyOnRequest(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	const key = "expiry/counter"
	lock := must(client.Lock(ctx, key))
	if _, err := client.Increment(ctx, key, 1, coord.KeepLease()); !errors.Is(err, coord.ErrKeyNotFound) {
		t.Fatalf("KeepLease of a missing key: %v", err)
	}
	if _, err := client.Put(ctx, key, nil, coord.WithTTL(0)); !errors.Is(err, coord.Code("zeroTtl")) {
		t.Fatalf("a TTL of zero: %v", err)
	}
	must(client.Increment(ctx, key, 1, coord.WithTTL(time.Hour), coord.Guard(lock)))
	must(client.Put(ctx, key, []byte("5"), coord.KeepLease()))
	sum := must(client.Increment(ctx, key, 1, coord.WithTTL(24*time.Hour)))
	if left := must(client.Get(ctx, key)).Remaining; sum != 6 || left < 30*time.Minute || left > time.Hour {
		t.Fatalf("the counter is %d, with %v left", sum, left)
	}
	must(client.Put(ctx, key, nil))
	if left := must(client.Get(ctx, key)).Remaining; left != 0 {
		t.Fatalf("%v left after a plain put", left)
	}
	must(client.Delete(ctx, key))
}

func TestIncrement_KeepsATTL_UnlikeACompareAndSwap(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	const key = "expiry/plain"
	equal(t, must(client.Increment(ctx, key, 2)), 2) // a missing key
	equal(t, must(client.Increment(ctx, key, 2)), 4)
	equal(t, must(client.Get(ctx, key)).Remaining, 0)
	for i, write := range []coord.Txn{
		{Then: []coord.Op{coord.OpIncrement(key, 1)}},
		{If: []coord.Condition{coord.Value(key, "=", []byte("7"))}, Then: []coord.Op{coord.OpPut(key, nil)}}, // a cas
	} {
		must(client.Put(ctx, key, []byte("5"), coord.WithTTL(time.Hour)))
		equal(t, must(client.Increment(ctx, key, 1)), 6)
		equal(t, must(client.Increment(ctx, key, 1, coord.Guard(must(client.Lock(ctx, key, coord.Shared()))))), 7)
		equal(t, must(client.Get(ctx, key)).Remaining > 30*time.Minute, true)
		must(client.Txn(ctx, write))
		equal(t, must(client.Get(ctx, key)).Remaining > 0, i == 0)
	}
}

func TestRateLimit_EndsItsWindow_AfterAnyIncrement(t *testing.T) {
	t.Parallel()
	client := connect(t, coord.Config{})
	const key = "expiry/rate"
	equal(t, must(client.Increment(ctx, key, 1, coord.WithTTL(time.Hour))), 1)
	equal(t, must(client.Increment(ctx, key, 5)), 6)
	equal(t, must(client.Increment(ctx, key, -1, coord.KeepLease())), 5)
	equal(t, must(client.Increment(ctx, key, 1, coord.WithTTL(time.Hour))), 6)
	equal(t, must(client.Get(ctx, key)).Remaining > 30*time.Minute, true)
	must(client.Delete(ctx, key))
	matches(t, failure(client.Increment(ctx, key, -1, coord.KeepLease())), coord.ErrKeyNotFound) // a late refund
}

func TestIncrement_KeepsTheLease_OfAnotherUser(t *testing.T) {
	t.Parallel()
	file := write(t.TempDir(), "password", "secret")
	member := startMember(t, "--first-admin", "root", "--first-admin-password-file", file)
	admin := func(words ...string) {
		coordctl(t, "secret", append([]string{"--endpoints", member, "--user", "root", "--password-file", file}, words...)...)
	}
	admin("role", "add", "app")
	admin("role", "allow", "app", "read,write", "app/")
	admin("user", "add", "app", "--role", "app", "--password-stdin")
	owner := connect(t, coord.Config{Endpoints: member, User: "root", Password: "secret"})
	other := connect(t, coord.Config{Endpoints: member, User: "app", Password: "secret"})
	lease := must(owner.GrantLease(ctx, time.Hour))
	must(owner.Put(ctx, "app/n", []byte("1"), coord.WithLease(lease)))
	equal(t, must(other.Increment(ctx, "app/n", 1)), 2)
	matches(t, owner.RevokeLease(ctx, lease), nil)
	matches(t, failure(other.Get(ctx, "app/n")), coord.ErrNotFound)
}
