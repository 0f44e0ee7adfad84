// Package advisory publishes the events of JetStream about the deliveries of a consumer.
package advisory

import (
	"crypto/rand"
	"time"

	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// A Kind names an event, in its subject and in its JSON.
type Kind struct{ subject, schema string }

// The kinds of events.
var (
	Nak           = Kind{"MSG_NAKED", "nak"}
	Terminated    = Kind{"MSG_TERMINATED", "terminated"}
	MaxDeliveries = Kind{"MAX_DELIVERIES", "max_deliver"}
)

// A Delivery is what an event is about.
type Delivery struct {
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Sequence uint64 `json:"consumer_seq,omitempty"`
	Revision uint64 `json:"stream_seq"`
	Count    uint64 `json:"deliveries"`
	Reason   string `json:"reason,omitempty"`
}

type event struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
	Delivery
}

// Clients is the part of consumer.Clients that receives events.
type Clients interface {
	Send(subject string, m *broker.Message) int
	HasSubscriber(subject string) bool
}

// Publish publishes an event.
func Publish(clients Clients, kind Kind, d Delivery) {
	subject := "$JS.EVENT.ADVISORY.CONSUMER." + kind.subject + "." + d.Stream + "." + d.Consumer
	if !clients.HasSubscriber(subject) { // encoding is slow (BenchmarkConsumer)
		return
	}
	body := broker.JSON(event{
		Type:     "io.nats.jetstream.advisory.v1." + kind.schema,
		ID:       rand.Text(),
		Time:     time.Now().UTC(),
		Delivery: d,
	})
	clients.Send(subject, &broker.Message{Subject: subject, Body: body})
}
