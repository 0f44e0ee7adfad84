package advisory

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/internal/serve/broker"
)

// recordingClients has subscribers of one subject, and records all messages.
type recordingClients struct {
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
	for _, kind := range []Kind{Nak, Terminated, MaxDeliveries} {
		Publish(clients, kind, Delivery{Stream: "KV_B", Consumer: "D", Revision: 1})
	}
	require.Equal(t, []string{clients.subscribed}, clients.sent)
}
