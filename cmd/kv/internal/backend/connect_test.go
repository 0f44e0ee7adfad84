package backend

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

func TestTimeoutAppliesToRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 42 * time.Second
		db := kv.New()
		defer db.Close()
		conn, err := natskv.Connect(db, ConnectOptions{Timeout: timeout}.clientOptions()...)
		require.NoError(t, err)
		defer conn.Close()
		_, err = conn.Subscribe("silent.>", func(*nats.Msg) {})
		require.NoError(t, err)
		server, err := newServer(conn, "silent.", false)
		require.NoError(t, err)

		start := time.Now()
		_, err = server.Bucket(t.Context(), "b")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		_, err = server.BucketNames(t.Context())
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, 2*timeout, time.Since(start))
	})
}
