package bench

import (
	"flag"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

var reverse = flag.Bool("reverse", false, "measure the engines of each benchmark in reverse order")

// size returns a number of keys, or fewer with -short.
func size(keys int) int {
	if testing.Short() {
		return keys / 200
	}
	return keys
}

// each measures engines one after the other, each in a sub-benchmark. f runs once; leaves below it run repeatedly.
func each(b *testing.B, engines []string, f func(b *testing.B, engine string)) {
	if *reverse {
		engines = slices.Clone(engines)
		slices.Reverse(engines)
	}
	for _, name := range engines {
		b.Run("engine="+name, func(b *testing.B) { f(b, name) })
	}
}

// open returns a trial with all data. It is checked and closed at the end of the benchmark.
func open(b *testing.B, engine string, o options, data *dataset) *trial {
	t, err := newTrial(engines[engine], o, data)
	require.NoError(b, err)
	b.Cleanup(func() { require.NoError(b, t.finish()) })
	require.NoError(b, t.fill())
	return t
}
