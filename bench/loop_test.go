package bench

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// BenchmarkLoop overwrites random keys in memory, like BenchmarkPut, and adds the costs of that
// benchmark's input one by one. It shows how much the ratio to a map depends on them.
func BenchmarkLoop(b *testing.B) {
	data := newDataset(size(200_000))
	value := data.value(0, 0)
	inputs := []struct {
		name string
		put  func(t *trial, w *worker) error
	}{
		// The engine has stored the very same strings, so a map compares only their pointers.
		{"same-strings", func(t *trial, w *worker) error { return t.put(data.keys[w.pick()], value) }},
		{"other-strings", func(t *trial, w *worker) error {
			i := w.pick()
			t.version[i]++
			return t.put(data.key(i, t.version[i]), value)
		}},
		{"other-values", func(t *trial, w *worker) error { return t.putNext(w.pick()) }},
	}
	for _, input := range inputs {
		b.Run("input="+input.name, func(b *testing.B) {
			each(b, []string{"kv", "map"}, func(b *testing.B, engine string) {
				t, err := newTrial(engines[engine], options{}, data)
				require.NoError(b, err)
				for _, key := range data.keys {
					require.NoError(b, t.put(key, value))
				}
				w := &worker{keys: len(data.keys), rng: rand.New(rand.NewPCG(1, 1))}
				repeat(b, func(int) error { return input.put(t, w) })
				require.NoError(b, t.close())
			})
		})
	}
}
