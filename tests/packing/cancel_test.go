package packing

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// A countdown is a context that is canceled by a certain call of Err.
type countdown struct {
	context.Context
	cancel func()
	left   int
}

func (c *countdown) Err() error {
	err := c.Context.Err()
	if c.left--; c.left == 0 {
		c.cancel() // right after the caller has found it alive
	}
	return err
}

func count[T any](list iter.Seq2[T, error]) (n int, err error) {
	for _, err := range list {
		if err != nil {
			return n, err
		}
		n++
	}
	return n, nil
}

// A walk of the index stops without an error when its context ends, also between two distant matches.
func TestListingThatIsCutShortSaysSo(t *testing.T) {
	const pattern, matches = "*.rare", 3
	db := kv.New()
	defer db.Close()
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)
	empty, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "EMPTY"})
	require.NoError(t, err)
	var newest uint64
	for i := range matches * 300 {
		key := fmt.Sprintf("%04d.common", i)
		if i%300 == 299 {
			key = fmt.Sprintf("%04d.rare", i)
		}
		newest, err = b.Put(t.Context(), key, nil)
		require.NoError(t, err)
	}

	for name, list := range map[string]func(context.Context) (int, error){
		"Keys":      func(ctx context.Context) (int, error) { return count(b.Keys(ctx, pattern)) },
		"Entries":   func(ctx context.Context) (int, error) { return count(b.Entries(ctx, pattern)) },
		"EntriesAt": func(ctx context.Context) (int, error) { return count(b.EntriesAt(ctx, pattern, newest)) },
		"ChangesSince": func(ctx context.Context) (int, error) {
			changes, err := b.ChangesSince(ctx, pattern, 0)
			return len(changes), err
		},
		"ChangesFrom": func(ctx context.Context) (int, error) {
			changes, err := b.ChangesFrom(ctx, pattern, empty)
			return len(changes), err
		},
		"Transact": func(ctx context.Context) (n int, err error) {
			var listErr error
			_, err = b.Transact(ctx, func(tx *kv.Tx) error {
				tx.Put("own", nil)
				n, listErr = count(tx.Keys(pattern))
				return context.DeadlineExceeded // so that nothing is written
			})
			if err != context.DeadlineExceeded {
				return n, err
			}
			return n, listErr
		},
	} {
		canceled := 0
		for calls := 1; calls < 10; calls++ {
			ctx, cancel := context.WithCancel(t.Context())
			n, err := list(&countdown{ctx, cancel, calls})
			cancel()
			if err != nil {
				require.ErrorIs(t, err, context.Canceled, name)
				canceled++
			} else {
				require.Equal(t, matches, n, "%s, canceled by call %d", name, calls)
			}
		}
		require.Positive(t, canceled, name)
	}
}
