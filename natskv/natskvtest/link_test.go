package natskvtest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/natskvtest"
)

// A lost request is never written, and a write whose response is lost is written once.
func TestLink(t *testing.T) {
	for name, c := range map[string]struct {
		lose func(*natskvtest.Link)
		next uint64
	}{
		"requests":  {(*natskvtest.Link).LoseRequests, 1},
		"responses": {(*natskvtest.Link).LoseResponses, 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := natskvtest.NewLink(t, nil)
				b, err := link.JetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B"})
				require.NoError(t, err)

				c.lose(link)
				_, err = b.PutString(t.Context(), "k", "lost")
				require.ErrorIs(t, err, context.DeadlineExceeded)
				time.Sleep(10 * time.Minute) // the client gives up its connection, and fails to reconnect
				link.Restore()
				time.Sleep(time.Second)

				revision, err := b.PutString(t.Context(), "k", "v")
				require.NoError(t, err)
				require.Equal(t, c.next, revision)
				c.lose(link) // the test may finish during a loss
				time.Sleep(10 * time.Minute)
			})
		})
	}
}
