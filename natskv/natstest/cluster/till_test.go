package cluster

import (
	"context"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/examples/till"
)

// A price that one till sets reaches the other tills.
func TestTillOnThreeReplicas(t *testing.T) {
	t.Parallel()
	c := startNetwork(t, 3)
	eventually(t, func(ctx context.Context) error {
		return errorOf(c.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "prices", Replicas: 3}))
	})
	ask := func(server int, lines string) string {
		var answers strings.Builder
		eventually(t, func(context.Context) error {
			answers.Reset()
			return till.Run(patient(t), t.TempDir(), c.URL(server), strings.NewReader(lines), &answers)
		})
		return answers.String()
	}
	var answers string
	await(t, "the price is changed", func() bool {
		answers = ask(0, "tea=2.90\ntea")
		return strings.HasPrefix(answers, "changed")
	})
	require.Equal(t, "changed\n2.90\n", answers)
	for server := range c.Nodes {
		await(t, "another till has the price", func() bool { return ask(server, "tea") == "2.90\n" })
	}
}
