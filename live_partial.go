package kv

import (
	"iter"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// This file lets a short-lived reader load only the keys with a prefix: see seam.LoadOnly.

func init() {
	seam.LoadOnly = func(db any, prefix string) { db.(*DB).live.prefix = prefix }
}

// A partialLog replays only the keys with a prefix.
type partialLog struct {
	*filestore.Tail
	prefix string
}

func (l partialLog) Records() iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		for rec, err := range l.Tail.Records() {
			if (err != nil || strings.HasPrefix(rec.Key, l.prefix)) && !yield(rec, err) {
				return
			}
		}
	}
}

// withPrefix removes the records whose keys lack a prefix.
func withPrefix(records []store.Replayed, prefix string) []store.Replayed {
	return slices.DeleteFunc(records, func(r store.Replayed) bool { return !strings.HasPrefix(r.Key, prefix) })
}
