package manual

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
	"github.com/revkv/kv/typed"
)

// A directory has its people by name, and an index with the name for each address.
type directory struct{ *typed.Bucket[person] }

type person struct{ Address string }

func byAddress(address string) string { return textkey.Join("address", address) }

// save writes a person and the index. If another person has the address, the error is kv.ErrKeyExists, and nothing is written.
func (d directory) save(ctx context.Context, name string, p person) error {
	_, err := d.Transact(ctx, func(tx *typed.Tx[person]) error {
		old, err := tx.Get("person." + name)
		if err == nil {
			err = tx.Delete(byAddress(old.Value.Address))
		}
		if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
			return err
		}
		if err := tx.Tx.Create(byAddress(p.Address), []byte(name)); err != nil {
			return err
		}
		return tx.Put("person."+name, p)
	})
	return err
}

func TestIndexIsUnique(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		d := directory{typed.New[person](b)}
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.com"}))
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.com"}), "unchanged")
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.org"}))
		require.NoError(t, d.save(ctx, "bob", person{"ann@example.com"}), "the old address is free")
		assert.ErrorIs(t, d.save(ctx, "cy", person{"ann@example.org"}), kv.ErrKeyExists)
		assert.Equal(t, []string{"bob", "ann"}, values(t, b, "address.*"))
		assert.Len(t, values(t, b, "person.*"), 2)
	})
}
