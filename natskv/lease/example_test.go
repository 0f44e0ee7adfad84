package lease_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/lease"
)

func ExampleAcquire() {
	ctx := context.Background()
	b, err := natskv.New(kv.New()).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "leases"})
	if err != nil {
		log.Fatal(err)
	}
	l, err := lease.Acquire(ctx, b, "report.lock", lease.Options{Holder: "node-1"})
	if err != nil {
		log.Fatal(err)
	}
	defer l.Release(ctx)
	err = write(l.Context(), b, l.Token(), "done") // the context is cancelled if the lease is lost
	fmt.Println(err)
	// Output:
	// <nil>
}

func ExampleOptions() {
	ctx := context.Background()
	b, err := natskv.New(kv.New()).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "leases", LimitMarkerTTL: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	options := lease.Options{Holder: "node-1", Logger: slog.Default()}
	l, err := lease.Acquire(ctx, b, "job.17", options)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(l.Release(ctx))
	// Output:
	// <nil>
}

func ExampleLead() {
	ctx := context.Background()
	b, err := natskv.New(kv.New()).CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "leases"})
	if err != nil {
		log.Fatal(err)
	}
	err = lease.Lead(ctx, b, "leader", lease.Options{Holder: "node-1"}, func(ctx context.Context, token uint64) error {
		fmt.Println("leading with token", token)
		return nil // a service would work until ctx is cancelled
	})
	fmt.Println(err)
	// Output:
	// leading with token 1
	// <nil>
}
