package kv

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/engine/evicting"
)

// Another writer comes between the choice of an operation and its commit.
func TestLoadRewritesAKeyThatIsEvictedMeanwhileButNotOneThatIsOverwritten(t *testing.T) {
	for otherKey, want := range map[string]string{"b": "loaded", "a": "theirs"} {
		ctx := t.Context()
		b, err := New().CreateBucket(ctx, Config{Bucket: "B", MaxBytes: 10, Evict: true}) // holds one key
		require.NoError(t, err)
		revision, err := b.PutString(ctx, "a", "loaded")
		require.NoError(t, err)
		l := &loader{b: b.inner()}
		l.record, err = evicting.Begin(ctx, evicting.Bucket{Engine: &b.engine, Overflows: l.b.overflows}, true)
		require.NoError(t, err)
		l.record.Skip("a", revision)
		op, _, err := l.rewriteOp(ctx, Op{key: "a"})
		require.NoError(t, err)

		_, err = b.PutString(ctx, otherKey, "theirs")
		require.NoError(t, err)
		require.NoError(t, l.apply(ctx, []Op{op}))
		l.record.Close()

		e, err := b.Get(ctx, "a")
		require.NoError(t, err)
		require.Equal(t, want, string(e.Value))
	}
}
