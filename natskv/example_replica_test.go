package natskv_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// exampleCluster stands in for a NATS cluster with the bucket "settings".
func exampleCluster(ctx context.Context) jetstream.JetStream {
	nc, err := natskv.Connect(kv.New())
	if err != nil {
		log.Fatal(err)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	if _, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "settings"}); err != nil {
		log.Fatal(err)
	}
	return js
}

func ExampleOpenReplica() {
	ctx := context.Background()
	js := exampleCluster(ctx)
	defer js.Conn().Close()
	db := kv.New() // or kv.Open, to restart without a network
	defer db.Close()

	settings, err := natskv.OpenReplica(ctx, db, js, "settings") // in place of js.KeyValue(ctx, "settings")
	if err != nil {
		log.Fatal(err)
	}
	defer settings.Close()

	if _, err := settings.PutString(ctx, "limit", "5"); err != nil {
		log.Fatal(err)
	}
	e, err := settings.Get(ctx, "limit")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(e.Revision(), string(e.Value()))
	// Output: 1 5
}

func ExampleOpenReplica_options() {
	ctx := context.Background()
	js := exampleCluster(ctx)
	defer js.Conn().Close()
	db := kv.New()
	defer db.Close()

	settings, err := natskv.OpenReplica(ctx, db, js, "settings",
		natskv.OnlyKeys("device.17.>", "common.*"),
		natskv.MaxStaleness(time.Minute),
		natskv.StartOffline(),
		natskv.LocalName("settings-east"),
		natskv.LogReplica(slog.Default()),
	)
	if err != nil {
		log.Fatal(err)
	}
	if err := settings.Refresh(ctx); err != nil {
		log.Fatal(err)
	}
	fmt.Println(db.BucketNames(ctx))
	fmt.Println("stale:", settings.State().Stale)
	// Output:
	// [settings-east] <nil>
	// stale: false
}
