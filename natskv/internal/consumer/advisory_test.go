package consumer

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/internal/broker"
)

// recordingClients has subscribers of one subject, and records all messages.
type recordingClients struct {
	Clients
	subscribed string
	sent       []string
}

func (r *recordingClients) HasSubscriber(subject string) bool { return subject == r.subscribed }

func (r *recordingClients) Send(subject string, _ *broker.Message) int {
	r.sent = append(r.sent, subject)
	return 1
}

func TestAdvisoryNeedsSubscriber(t *testing.T) {
	clients := &recordingClients{subscribed: "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.KV_B.D"}
	c := &Consumer{Name: "D", set: &Set{stream: "KV_B", registry: NewRegistry(clients)}}
	for _, kind := range []advisoryKind{nakAdvisory, terminatedAdvisory, maxDeliveriesAdvisory} {
		c.advise(kind, Receipt{Revision: 1}, "")
	}
	require.Equal(t, []string{clients.subscribed}, clients.sent)
}
