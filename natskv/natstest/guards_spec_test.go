package natstest

import (
	"context"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

// withMemoryStorage creates streams in memory, because a server expires files by the clock outside a bubble.
type withMemoryStorage struct{ jetstream.JetStream }

func (js withMemoryStorage) CreateStream(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	cfg.Storage = jetstream.MemoryStorage
	return js.JetStream.CreateStream(ctx, cfg)
}

// playedOnCluster returns a script with the results of OpenCluster on a server.
func playedOnCluster(t *testing.T, s kvtest.Script, server func(testing.TB) jetstream.JetStream) string {
	s.Steps = slices.Clone(s.Steps)
	inServerBubble(t, func(t *testing.T) {
		js := withMemoryStorage{server(t)}
		place, err := kvtest.OpenEngine(func() (*kv.DB, error) { return clusterOn(t, js), nil })
		require.NoError(t, err)
		for i := range s.Steps {
			s.Steps[i].Answer = s.Steps[i].Play(place)
		}
	})
	return s.String()
}

// OpenCluster on our server has the results of the specification, or else those on nats-server.
func TestSpecOfClusterOnOurServer(t *testing.T) {
	differences := map[string]bool{ // docs/testing.md lists them
		"limit/markers": true, // a marker always fits
	}
	for file, scripts := range kvtest.Specification() {
		for _, s := range scripts {
			t.Run(file+"/"+s.Name, func(t *testing.T) {
				ours := playedOnCluster(t, s, overConnection)
				switch {
				case differences[file+"/"+s.Name]:
					assert.NotEqual(t, playedOnCluster(t, s, connect), ours, "the script no longer differs")
				case ours != s.String():
					assert.Equal(t, playedOnCluster(t, s, connect), ours)
				}
			})
		}
	}
}
