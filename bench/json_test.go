package bench

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkJSON writes 32 MB of JSON documents once, and reports the size of the closed directory
// as a multiple of the bytes of keys and values. pebble and badger compress by default.
func BenchmarkJSON(b *testing.B) {
	const totalBytes = 32_000_000
	for _, kilobytes := range []int{2, 20} {
		b.Run(fmt.Sprintf("value=%dkB", kilobytes), func(b *testing.B) {
			documents := newDocuments(b, size(totalBytes)/(1000*kilobytes), 1000*kilobytes)
			b.Run("compression=off", func(b *testing.B) {
				documents.benchmark(b, []string{"kv", "bbolt", "nats-server"}, false)
			})
			b.Run("compression=on", func(b *testing.B) {
				documents.benchmark(b, []string{"kv", "pebble", "pebble-zstd", "badger", "nats-server"}, true)
			})
		})
	}
}

type documents struct {
	keys   []string
	values [][]byte
	bytes  int // of keys and values
}

func newDocuments(tb testing.TB, n, size int) *documents {
	d := &documents{keys: newDataset(n).keys}
	rng := rand.New(rand.NewPCG(1, 3))
	for _, key := range d.keys {
		value, err := newOrder(rng, size)
		require.NoError(tb, err)
		d.values = append(d.values, value)
		d.bytes += len(key) + len(value)
	}
	return d
}

func (d *documents) benchmark(b *testing.B, peers []string, compress bool) {
	each(b, peers, func(b *testing.B, engine string) {
		for b.Loop() {
			o := options{dir: b.TempDir(), sync: syncNever, compress: compress}
			d.write(b, engine, o)
			d.verify(b, engine, o)
			used, err := diskSize(o.dir)
			require.NoError(b, err)
			b.ReportMetric(float64(used)/float64(d.bytes), "disk/live")
		}
		b.ReportMetric(0, "ns/op")
	})
}

func (d *documents) write(b *testing.B, engine string, o options) {
	e, err := engines[engine](o)
	require.NoError(b, err)
	require.NoError(b, load(e, o, func(put func(string, []byte) error) error {
		for i, key := range d.keys {
			if err := put(key, d.values[i]); err != nil {
				return err
			}
		}
		return nil
	}))
	require.NoError(b, e.close())
}

// verify compares about a hundred documents. The restart also deletes pebble's recycled logs.
func (d *documents) verify(b *testing.B, engine string, o options) {
	e, err := engines[engine](o)
	require.NoError(b, err)
	for i := 0; i < len(d.keys); i += max(len(d.keys)/100, 1) {
		value, err := e.get(d.keys[i])
		require.NoError(b, err)
		require.Equal(b, d.values[i], value)
	}
	require.NoError(b, e.close())
}

func TestDocumentsHaveTheirSize(t *testing.T) {
	const longestItem = 150
	for _, size := range []int{2000, 20_000} {
		for _, value := range newDocuments(t, 20, size).values {
			require.GreaterOrEqual(t, len(value), size)
			require.Less(t, len(value), size+longestItem)
		}
	}
}
