package natskv_test

import (
	"context"
	"errors"
	"fmt"
	"log"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// With acknowledgements, the consumer of a bucket is the queue of several workers.
func ExampleConnect_queue() {
	ctx := context.Background()
	nc, _ := natskv.Connect(kv.New())
	defer nc.Close()
	js, _ := jetstream.New(nc)
	b, _ := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "jobs"})
	_, _ = b.PutString(ctx, "mail.1", "ann")

	jobs, err := js.CreateOrUpdateConsumer(ctx, "KV_jobs", jetstream.ConsumerConfig{Durable: "workers", MaxDeliver: 5})
	if err != nil {
		log.Fatal(err)
	}
	if job, err := jobs.Next(); err == nil {
		fmt.Println(job.Subject(), string(job.Data()))
		fmt.Println(job.DoubleAck(ctx)) // without it, another worker gets the job after 30 seconds
	} else if !errors.Is(err, nats.ErrTimeout) { // timeout: no job
		log.Fatal(err)
	}
	// Output:
	// $KV.jobs.mail.1 ann
	// <nil>
}
