package backup

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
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
				b, err := ImportDir(t.Context(), db, "", dir)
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
