package ondemand_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

var (
	released = flag.String("released", "", "the kv command of an earlier release, which then takes turns too")
	turns    = flag.Int("turns", 30, "how often TestWritersTakeTurns opens the directory")
)

// Writers with the option, without it, and of an earlier release see each other's writes.
func TestWritersTakeTurns(t *testing.T) {
	const keys = 500
	ctx, dir, rng := t.Context(), t.TempDir(), rand.New(rand.NewPCG(1, 2))
	want := map[string]string{}
	for turn := range *turns {
		key, value := onDemandKey(rng.IntN(keys)), fmt.Sprint(turn)
		opts := []kv.OpenOption{kv.SyncNever(), kv.SegmentSize(64 << 10)}
		switch writer := rng.IntN(4); {
		case writer == 0 && turn > 0 && *released != "":
			out, err := exec.Command(*released, "--dir", dir, "get", "b", key, "--raw").Output()
			require.NoError(t, err)
			require.Equal(t, want[key], string(out))
			require.NoError(t, exec.Command(*released, "--dir", dir, "put", "b", key, value).Run())
			want[key] = value
			continue
		case writer > 1:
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
