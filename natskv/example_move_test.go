package natskv_test

import (
	"context"
	"fmt"
	"log"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// A revision that was stored before the move is still valid after it.
func ExampleMove() {
	ctx := context.Background()
	dir := kv.New() // or kv.Open
	before, _ := dir.CreateBucket(ctx, kv.Config{Bucket: "orders"})
	_, _ = before.PutString(ctx, "order.1", "new")
	stored, _ := before.PutString(ctx, "order.1", "paid")

	nc, _ := natskv.Connect(kv.New()) // or nats.Connect
	defer nc.Close()
	js, _ := jetstream.New(nc)
	cluster, err := natskv.OpenCluster(ctx, js)
	if err != nil {
		log.Fatal(err)
	}
	defer cluster.Close()

	orders, err := dir.Bucket(ctx, "orders")
	if err != nil {
		log.Fatal(err)
	}
	err = natskv.Move(ctx, cluster, orders)
	fmt.Println(err)

	after, _ := cluster.Bucket(ctx, "orders")
	fmt.Println(after.Update(ctx, "order.1", []byte("shipped"), stored))
	// Output:
	// <nil>
	// 3 <nil>
}
