package ondemand_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

var turns = flag.Int("turns", 30, "how often TestWritersTakeTurns opens the directory")

// Writers with the option and without it see each other's writes.
func TestWritersTakeTurns(t *testing.T) {
	const keys = 500
	ctx, dir, rng := t.Context(), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	want := map[string]string{}
	for turn := range *turns {
		key, value := onDemandKey(rng.IntN(keys)), fmt.Sprint(turn)
		opts := []kv.OpenOption{kv.SyncNever(), kv.SegmentSize(64 << 10)}
		if rng.IntN(2) == 0 {
			opts = append(opts, kv.LoadOnDemand())
		}
		db, err := kv.Open(dir, opts...)
		require.NoError(t, err)
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: "b", History: 2})
		require.NoError(t, err)
		put := func(key string) {
			_, err := b.PutString(ctx, key, value)
			require.NoError(t, err)
			want[key] = value
		}
		for i := len(want); i < keys; i++ {
			put(onDemandKey(i))
		}
		put(key)
		for range 1 + keys*(turn%10/9) {
			key := onDemandKey(rng.IntN(keys))
			e, err := b.Get(ctx, key)
			require.NoError(t, err)
			require.Equal(t, want[key], string(e.Value))
		}
		require.NoError(t, db.Close())
	}
}
