package clitest

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// EntryRows has a key for each attribute of an entry, and the write that follows its first value.
var EntryRows = map[string]func(key string) kv.Op{
	"binary":      func(key string) kv.Op { return kv.PutOp(key, []byte{0xff, 0}) },
	"empty":       func(key string) kv.Op { return kv.PutOp(key, nil) },
	"foreign:key": func(key string) kv.Op { return kv.PutOp(key, []byte("old"), kv.AnyKey()) },
	"headers":     func(key string) kv.Op { return kv.PutOp(key, []byte("old"), ByAnn) },
	"id": func(key string) kv.Op {
		return kv.PutOp(key, []byte("old"), kv.Headers(map[string][]string{"Nats-Msg-Id": {"7"}}))
	},
	"deadline":        func(key string) kv.Op { return kv.PutOp(key, []byte("old"), kv.KeyTTL(100*time.Hour)) },
	"deleted":         func(key string) kv.Op { return kv.DeleteOp(key, ByAnn) },
	"purged":          func(key string) kv.Op { return kv.PurgeOp(key) },
	"marker-deadline": func(key string) kv.Op { return kv.PurgeOp(key, kv.KeyTTL(100*time.Hour)) },
}

// ByAnn adds a header with two values to a write.
var ByAnn = kv.Headers(map[string][]string{"By": {"ann", "bob"}})

// WithEntries returns a directory whose bucket B has the entries of EntryRows.
func WithEntries(t *testing.T) *Place {
	p := NewDirectory(t)
	p.WithDB(func(db *kv.DB) error {
		b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5, LimitMarkerTTL: time.Second})
		require.NoError(t, err)
		for key, op := range EntryRows {
			_, err := b.PutString(t.Context(), key, "first", kv.AnyKey())
			require.NoError(t, err)
			_, err = b.Write(t.Context(), op(key))
			require.NoError(t, err)
		}
		return nil
	})
	return p
}
