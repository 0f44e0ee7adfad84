package proof

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// TestLoadBesideWriters loads pairs that repeat their keys into a cache, while another writer
// overwrites, deletes and erases keys. If the keys fit, each ends with the state that it would have
// in a bucket without a limit. If they do not, or if the other writer has used space, a key can also
// end without a value.
func TestLoadBesideWriters(t *testing.T) {
	for i := range testsize.Scale[uint64](40, 120, 1200) {
		seed := *seed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) { loadBesideWriter(t, db, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

// A cacheModel is a bucket, and the values that it would have without evictions.
type cacheModel struct {
	t       *testing.T
	b       *kv.Bucket
	values  map[string][]byte
	changed map[string]bool // by the other writer, during the load
	crowded bool            // the other writer has written, which can evict any key
}

const (
	fittingKeys   = 20 // that fit
	loadValueSize = 100
)

func loadKey(i int) string { return fmt.Sprintf("k.%03d", i) }

func loadValue(fill byte) []byte { return bytes.Repeat([]byte{fill}, loadValueSize) }

func (m *cacheModel) put(key string, fill byte) {
	_, err := m.b.Put(m.t.Context(), key, loadValue(fill))
	require.NoError(m.t, err)
	m.values[key] = loadValue(fill)
}

// interfere changes a key as the other writer.
func (m *cacheModel) interfere(r *rand.Rand, key string) {
	ctx := m.t.Context()
	m.changed[key] = true
	delete(m.values, key)
	var err error
	kind := r.IntN(5)
	m.crowded = m.crowded || kind <= 2
	switch kind {
	case 0:
		m.put(key, 'w')
	case 1:
		_, err = m.b.Delete(ctx, key)
	case 2:
		_, err = m.b.Purge(ctx, key)
		require.NoError(m.t, err)
		_, err = m.b.Erase(ctx, key, math.MaxUint64)
	default:
		_, err = m.b.Erase(ctx, key, math.MaxUint64)
	}
	require.NoError(m.t, err)
}

func (m *cacheModel) stored() map[string][]byte {
	values := map[string][]byte{}
	for e, err := range m.b.Entries(m.t.Context(), ">") {
		require.NoError(m.t, err)
		values[e.Key] = e.Value
	}
	return values
}

func loadBesideWriter(t *testing.T, db *kv.DB, r *rand.Rand) {
	size := int64(len(loadKey(0)) + loadValueSize)
	cfg := kv.Config{Bucket: "cache", History: uint8(1 + r.IntN(3)), MaxBytes: fittingKeys * size, Evict: true}
	m := &cacheModel{t: t, b: apitest.NewBucket(t, db, cfg), values: map[string][]byte{}, changed: map[string]bool{}}
	keys := 6 + r.IntN(fittingKeys)
	for _, i := range r.Perm(keys)[:r.IntN(keys)] {
		m.put(loadKey(i), "ab"[r.IntN(2)])
	}
	for i := range r.IntN(fittingKeys) {
		m.put(loadKey(100+i), 'o')
	}
	m.values = m.stored()

	mode := r.IntN(3)
	option, keeps := []kv.LoadOption{nil, kv.OnlyChanges(), kv.KeepExisting()}[mode], mode == 2
	hasWriter := r.IntN(2) == 0
	loaded := map[string]bool{}
	pairs := func(yield func(string, []byte) bool) {
		give := func(key string) bool {
			value := loadValue("ac"[r.IntN(2)])
			if keeps {
				value = loadValue('d')
			}
			if !keeps || m.values[key] == nil {
				m.values[key] = value
			}
			loaded[key] = true
			return yield(key, value)
		}
		for range r.IntN(4 * fittingKeys) {
			if !give(loadKey(r.IntN(keys))) {
				return
			}
		}
		// These pairs fill a batch, so the earlier ones are written before the other writer acts.
		for range fittingKeys + 1 {
			if !give(loadKey(0)) {
				return
			}
		}
		for i := 1; hasWriter && i < keys; i += 1 + r.IntN(6) {
			m.interfere(r, loadKey(i))
		}
	}
	_, err := m.b.Load(t.Context(), pairs, option)
	require.NoError(t, err)

	stored := m.stored()
	for key, value := range stored {
		require.Equal(t, string(m.values[key]), string(value), key)
	}
	if len(loaded) > fittingKeys || m.crowded {
		return
	}
	for key := range loaded {
		if !m.changed[key] {
			require.NotNil(t, stored[key], key)
		}
	}
}
