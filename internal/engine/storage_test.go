package engine

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

func TestStorageOwesTombstonesUntilAnAppendSucceeds(t *testing.T) {
	p := plan(1, "expired", "a")
	var s storage
	s.trimLater([]*Version{p.index.Newest("expired")})
	p.write(store.Put, "a")
	p.Finish()

	for _, appendErr := range []error{errors.New("disk full"), nil} {
		require.Equal(t, 1, s.owes())
		records, trim := s.encode(&p.change, p.index.Published(), 0)
		require.Equal(t, []store.Record{{Revision: 3, Operation: store.Put, Key: "a"}}, records)
		require.Equal(t, []uint64{1, 2}, trim)
		s.appended(records, trim, appendErr)
		require.Equal(t, appendErr != nil, s.retryAt != never, "whether the timer retries")
	}
	require.Zero(t, s.owes())

	s.trimLater([]*Version{p.index.Newest("expired")})
	s.forgetDeferred()
	require.Zero(t, s.owes())
}

// A followed log can have reached a revision of which nothing is kept.
func TestStorageRecordsTheNewestRevision(t *testing.T) {
	const created = 77
	p := plan(1, "newest")
	p.write(store.Put, "newest_")
	p.Added[0].Created = created
	p.Newest = 9
	p.Finish()

	records, trim := new(storage).encode(&p.change, p.index.Published(), 0)
	require.Len(t, records, 2)
	require.Equal(t, store.Record{Revision: 9, Operation: store.Purge, Key: "newest__", Created: created}, records[1])
	require.Equal(t, []uint64{9}, trim)
}
