package manual

import (
	"context"
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func by(author string) kv.WriteOption {
	return kv.Headers(map[string][]string{"Author": {author}})
}

func revertSettings(ctx context.Context, b *kv.Bucket, revision uint64, author string) error {
	_, err := b.Transact(ctx, func(tx *kv.Tx) error {
		_, _ = tx.Get("setting") // on a cluster, any read of a transaction updates a stale cache
		return nil
	})
	if err != nil {
		return err
	}
	changes, err := b.ChangesSince(ctx, "setting.>", revision)
	if err != nil {
		return err
	}
	_, err = b.Transact(ctx, func(tx *kv.Tx) error {
		for _, c := range changes {
			if err := tx.Write(c.Revert(by(author))); err != nil {
				return err // kv.ErrRevisionMismatch: the key has changed again
			}
		}
		return tx.Create("audit."+rand.Text(), fmt.Appendf(nil, "reverted to %d", revision), by(author))
	})
	return err
}

func TestAuditTrailNamesEachAuthor(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{History: kv.MaxHistory, DeleteMarkerTTL: time.Hour})
		put(t, b, "setting.limit", "100", by("ann"))
		deleted, err := b.Delete(ctx, "setting.limit", by("bob"))
		require.NoError(t, err)
		require.NoError(t, errOf(b.UndoWith(ctx, "setting.limit", deleted, by("cy"))))
		put(t, b, "setting.limit", "200", by("dan"))
		put(t, b, "audit.0", "raised the limit")
		require.NoError(t, revertSettings(ctx, b, 1, "eve"))

		history, err := b.History(ctx, "setting.limit")
		require.NoError(t, err)
		var trail []string
		for _, e := range history {
			trail = append(trail, fmt.Sprintf("%s%s", e.Value, e.Headers["Author"]))
		}
		assert.Equal(t, []string{"100[ann]", "[bob]", "100[cy]", "200[dan]", "100[eve]"}, trail)
		assert.Equal(t, []string{"raised the limit", "reverted to 1"}, values(t, b, "audit.*"))
	})
}
