package server_test

import (
	"encoding/json"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A backup or a restore ends if the client falls silent, and leaves no file and no goroutine.
func TestSilentClients(t *testing.T) {
	temporary := t.TempDir()
	t.Setenv("TMPDIR", temporary) // of restores
	t.Setenv("TMP", temporary)    // on Windows
	synctest.Test(t, func(t *testing.T) {
		db := kv.New()
		nc, _ := connect(t, db)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
		require.NoError(t, err)
		value := make([]byte, 1<<16)
		_, _ = rand.NewChaCha8([32]byte{}).Read(value) // it never fails
		_, err = b.Put(t.Context(), "k", value)
		require.NoError(t, err)

		chunks := make(chan *nats.Msg, 100)
		_, err = nc.ChanSubscribe("chunks", chunks)
		require.NoError(t, err)
		m, err := nc.Request("$JS.API.STREAM.SNAPSHOT.KV_B", []byte(`{"deliver_subject":"chunks","chunk_size":1024,"window_size":2048}`), time.Second)
		require.NoError(t, err)
		var description map[string]json.RawMessage
		require.NoError(t, json.Unmarshal(m.Data, &description))
		delete(description, "type") // of the answer
		began := time.Now()
		for range 2 {
			require.Len(t, (<-chunks).Data, 1024)
		}
		last := <-chunks
		require.Equal(t, "500 the client does not acknowledge the chunks", last.Header.Get("Status")+" "+last.Header.Get("Description"))
		require.Equal(t, 5*time.Second, time.Since(began))

		require.NoError(t, db.DeleteBucket(t.Context(), "B"))
		request, err := json.Marshal(description)
		require.NoError(t, err)
		m, err = nc.Request("$JS.API.STREAM.RESTORE.KV_B", request, time.Second)
		require.NoError(t, err)
		var answer struct {
			Deliver string `json:"deliver_subject"`
		}
		require.NoError(t, json.Unmarshal(m.Data, &answer))
		_, err = nc.Request(answer.Deliver, []byte("chunk"), time.Second)
		require.NoError(t, err)
		files, err := os.ReadDir(temporary)
		require.NoError(t, err)
		require.Len(t, files, 1)
		synctest.Sleep(5 * time.Second)
		_, err = nc.Request(answer.Deliver, nil, time.Second)
		require.Error(t, err)
	})
	files, err := os.ReadDir(temporary)
	require.NoError(t, err)
	require.Empty(t, files)
}

// Entries do not show a TTL of their own if that of the bucket ends first, and markers do not show the size of a body. The
// description of the stream, which a client gets first, fits the messages all the same.
func TestBackupFitsItsDescription(t *testing.T) {
	inBubbles(t, func(t *testing.T, db *kv.DB) {
		nc, js := connect(t, db)
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", TTL: time.Hour, MaxBytes: 1000})
		require.NoError(t, err)
		_, err = b.Put(t.Context(), "k", nil, kv.KeyTTL(2*time.Hour))
		require.NoError(t, err)
		marker := &nats.Msg{Subject: "$KV.B.gone", Header: nats.Header{"KV-Operation": {"DEL"}}, Data: make([]byte, 1000)}
		_, err = js.PublishMsg(t.Context(), marker)
		require.NoError(t, err)

		chunks := make(chan *nats.Msg, 100)
		_, err = nc.ChanSubscribe("chunks", chunks)
		require.NoError(t, err)
		require.NoError(t, nc.Publish("$JS.API.STREAM.SNAPSHOT.KV_B", []byte(`{"deliver_subject":"chunks"}`)))
		last := <-chunks
		for len(last.Data) > 0 {
			last = <-chunks
		}
		require.Equal(t, "204", last.Header.Get("Status"), last.Header.Get("Description"))
	})
}
