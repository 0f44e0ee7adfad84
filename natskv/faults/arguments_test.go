package faults_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/faults"
	"github.com/revkv/kv/natskv/natskvtest"
)

// The faults of an Event run in a goroutine of the watcher, where no test could recover.
func TestNilFaultsLeaveCallsUnchanged(t *testing.T) {
	plain := natskvtest.Bucket(t, jetstream.KeyValueConfig{Bucket: "b"})
	b := faults.Wrap(plain, nil, faults.Each("Event", nil), faults.Nth(1, "Event", faults.Before(nil)))
	_, err := b.PutString(t.Context(), "k", "v")
	require.NoError(t, err)
	w, err := b.WatchAll(t.Context())
	require.NoError(t, err)
	defer w.Stop()
	require.Equal(t, "k", (<-w.Updates()).Key())
}
