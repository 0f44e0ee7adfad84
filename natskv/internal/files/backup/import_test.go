package backup

import (
	"bytes"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/natskv/internal/files/archive"
)

// A backup from a machine whose clock was ahead keeps the length of its TTLs.
func TestRevisionsFromTheFutureExpire(t *testing.T) {
	for name, c := range map[string]struct {
		cfg  kv.Config
		opts []kv.PutOption
	}{
		"TTL":    {kv.Config{Bucket: "B", TTL: time.Hour}, nil},
		"KeyTTL": {kv.Config{Bucket: "B", LimitMarkerTTL: time.Minute}, []kv.PutOption{kv.KeyTTL(time.Hour)}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) { // each bubble starts at the same time
				time.Sleep(365 * 24 * time.Hour)
				db := kv.New()
				defer db.Close()
				b, err := db.CreateBucket(t.Context(), c.cfg)
				require.NoError(t, err)
				_, err = b.Put(t.Context(), "k", nil, c.opts...)
				require.NoError(t, err)
				require.NoError(t, WriteDir(t.Context(), b, dir))
			})
			synctest.Test(t, func(t *testing.T) {
				db := kv.New()
				defer db.Close()
				b, err := ImportDir(t.Context(), db, "", dir, seam.ImportOptions{})
				require.NoError(t, err)
				e, err := b.Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, time.Hour, time.Until(e.Expires))
				time.Sleep(time.Hour)
				_, err = b.Get(t.Context(), "k")
				require.ErrorIs(t, err, kv.ErrKeyNotFound)
			})
		})
	}
}

func TestTimesAreRaisedIfTheClockWasSetBack(t *testing.T) {
	start := time.Now().Add(-time.Hour).UnixNano()
	stored, want := []int64{20, 10, 15, 30}, []int64{20, 20, 20, 30}
	var file bytes.Buffer
	w, err := archive.NewWriter(&file, jetstream.StreamState{Msgs: 4, FirstSeq: 1, LastSeq: 4})
	require.NoError(t, err)
	for i, offset := range stored {
		require.NoError(t, w.Write(&archive.Message{Sequence: uint64(i + 1), Subject: fmt.Sprint("$KV.B.", i), Time: start + offset}))
	}
	require.NoError(t, w.Close())

	db := kv.New()
	defer db.Close()
	b, err := ImportStream(t.Context(), db, "", &Source{Config: kv.Config{Bucket: "B"}, Subjects: "$KV.B.", File: bytes.NewReader(file.Bytes())}, seam.ImportOptions{})
	require.NoError(t, err)
	for i, offset := range want {
		e, err := b.Get(t.Context(), fmt.Sprint(i))
		require.NoError(t, err)
		require.Equal(t, start+offset, e.Created.UnixNano())
	}
}
