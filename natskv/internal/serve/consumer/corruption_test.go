package consumer_test

import (
	"bytes"
	"log"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/testutil"
)

// It must not be parallel, because it redirects the default logger.
func TestConsumerLogsEachCorruptRevisionOnce(t *testing.T) {
	logged, err := os.Create(filepath.Join(t.TempDir(), "log"))
	require.NoError(t, err)
	defer logged.Close()
	defer log.SetOutput(log.Writer())
	log.SetOutput(logged)
	synctest.Test(t, func(t *testing.T) {
		ctx, dir := t.Context(), t.TempDir()
		db, err := kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "B", History: 5})
		require.NoError(t, err)
		for _, value := range []string{"first", "intact", "intact"} {
			_, err = b.PutString(ctx, "k", value)
			require.NoError(t, err)
		}
		require.NoError(t, db.Close())
		segments, err := filepath.Glob(filepath.Join(dir, "*", "*.seg"))
		require.NoError(t, err)
		data, err := os.ReadFile(segments[0])
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(segments[0], bytes.ReplaceAll(data, []byte("intact"), []byte("broken")), 0o600))

		db, err = kv.Open(dir, kv.SyncNever())
		require.NoError(t, err)
		defer db.Close()
		nc, js := testutil.Connect(t, db)
		defer nc.Close()
		c, err := js.CreateConsumer(ctx, "KV_B", jetstream.ConsumerConfig{Durable: "audit", AckPolicy: jetstream.AckExplicitPolicy})
		require.NoError(t, err)
		batch, err := c.Fetch(2, jetstream.FetchMaxWait(time.Minute))
		require.NoError(t, err)
		require.NoError(t, nextMessage(t, batch, 2).Ack())
		time.Sleep(10 * time.Second) // the consumer retries the newest revision

		_, err = js.Publish(ctx, "$KV.B.k", []byte("last"))
		require.NoError(t, err)
		_, err = c.Info(ctx) // counts the corrupt revisions
		require.NoError(t, err)
		require.Equal(t, "last", string(nextMessage(t, batch, 0).Data()))
		info, err := c.Info(ctx)
		require.NoError(t, err)
		require.Zero(t, info.NumPending)
	})
	text, err := os.ReadFile(logged.Name())
	require.NoError(t, err)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	require.Len(t, lines, 2)
	require.Regexp(t, `consumer=audit .*\\"k\\".* revision 2:`, lines[0])
	require.Contains(t, lines[1], "revision 3:")
}
