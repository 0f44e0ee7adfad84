package manual

import (
	"context"
	"errors"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
	"github.com/revkv/kv/typed"
)

// A directory has its people by name, and no two of them have the same address. For each address, an
// index key names the person, so that two transactions that take the address conflict.
//
// A rollback or a write from the shell can change a person without that key. So the key is only a
// hint: the record decides, and a derived index finds the people whose key is missing.
type directory struct {
	*typed.Bucket[person]
	residents *typed.Index[person, string, int]
}

type person struct{ Address string }

func newDirectory(b *kv.Bucket) directory {
	people := typed.New[person](b)
	return directory{people, people.Map("person.*").Index(func(p person, add func(string, int)) { add(p.Address, 0) })}
}

func byAddress(address string) string { return textkey.Join("address", address) }

var errAddressTaken = errors.New("another person has the address")

// save writes a person and the index key. If the error is errAddressTaken, nothing is written.
func (d directory) save(ctx context.Context, name string, p person) error {
	key := "person." + name
	var residents []string
	for row, err := range d.residents.In(p.Address).Rows(ctx) {
		if invalid, ok := errors.AsType[*typed.ValueError](err); ok {
			slog.Error("a person is missing from the index", "error", invalid)
			continue
		}
		if err != nil {
			return err
		}
		residents = append(residents, row.Key)
	}
	_, err := d.Transact(ctx, func(tx *typed.Tx[person]) error {
		holder, err := holderOf(tx, p.Address)
		if err != nil {
			return err
		}
		for _, other := range append([]string{holder}, residents...) {
			if other == "" || other == key {
				continue
			}
			e, err := tx.Get(other)
			if err == nil && e.Value.Address == p.Address {
				return errAddressTaken
			}
			if err != nil && !errors.Is(err, kv.ErrKeyNotFound) { // also if the holder does not decode
				return err
			}
		}
		if err := release(tx, key); err != nil {
			return err
		}
		if err := tx.Tx.PutString(byAddress(p.Address), name); err != nil {
			return err
		}
		return tx.Put(key, p)
	})
	return err
}

// holderOf returns the key of the person whom the index key of an address names, or "".
func holderOf(tx *typed.Tx[person], address string) (string, error) {
	e, err := tx.Tx.Get(byAddress(address))
	if errors.Is(err, kv.ErrKeyNotFound) {
		return "", nil
	}
	return "person." + string(e.Value), err
}

// release deletes the index key of a person's address, if it names that person. Call it also when you
// delete a person.
func release(tx *typed.Tx[person], key string) error {
	old, err := tx.Get(key)
	if errors.Is(err, kv.ErrKeyNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	if holder, err := holderOf(tx, old.Value.Address); err != nil || holder != key {
		return err
	}
	return tx.Delete(byAddress(old.Value.Address))
}

func TestIndexIsUnique(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b := bucket(t, db, kv.Config{})
		d := newDirectory(b)
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.com"}))
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.com"}), "unchanged")
		require.NoError(t, d.save(ctx, "ann", person{"ann@example.org"}))
		require.NoError(t, d.save(ctx, "bob", person{"ann@example.com"}), "the old address is free")
		assert.ErrorIs(t, d.save(ctx, "cy", person{"ann@example.org"}), errAddressTaken)
		assert.Equal(t, []string{"bob", "ann"}, values(t, b, "address.*"))
		assert.Len(t, values(t, b, "person.*"), 2)
	})
}

func TestIndexStaysUniqueAfterAnUndo(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		d := newDirectory(bucket(t, db, kv.Config{History: 5}))
		require.NoError(t, d.save(ctx, "ann", person{"old"}))
		require.NoError(t, d.save(ctx, "ann", person{"new"}))
		ann, err := d.Get(ctx, "person.ann")
		require.NoError(t, err)
		require.NoError(t, errOf(d.Undo(ctx, ann.Key, ann.Revision)))

		assert.ErrorIs(t, d.save(ctx, "bob", person{"old"}), errAddressTaken, "its index key is missing")
		assert.NoError(t, d.save(ctx, "bob", person{"new"}), "its index key is stale")
		assert.NoError(t, d.save(ctx, "ann", person{"old"}))
		assert.Equal(t, []string{"bob", "ann"}, values(t, d.Bucket.Bucket, "address.*"))
	})
}
