package recipes

import (
	"context"
	"errors"
	"log/slog"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
	"github.com/revkv/kv/typed"
)

// A Directory has its people by name, and no two of them have the same address. For each address,
// an index key names the person, so that two transactions that take the address conflict.
//
// A rollback or a write from the shell can change a person without that key. So the key is only a
// hint: the record decides, and a derived index finds the people whose key is missing.
type Directory struct {
	*typed.Bucket[Person]
	residents *typed.Index[Person, string, int]
}

// A Person is a record whose field Address is unique.
type Person struct{ Address string }

// NewDirectory is called once in each process, because it builds the derived index.
func NewDirectory(b *kv.Bucket) Directory {
	people := typed.New[Person](b)
	return Directory{people, people.Map("person.*").Index(func(p Person, add func(string, int)) { add(p.Address, 0) })}
}

// ByAddress returns the index key of an address.
func ByAddress(address string) string { return textkey.Join("address", address) }

var ErrAddressTaken = errors.New("another person has the address")

// Save writes a person and the index key. If the error is ErrAddressTaken, nothing is written.
func (d Directory) Save(ctx context.Context, name string, p Person) error {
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
	_, err := d.Transact(ctx, func(tx *typed.Tx[Person]) error {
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
				return ErrAddressTaken
			}
			if err != nil && !errors.Is(err, kv.ErrKeyNotFound) { // also if the holder does not decode
				return err
			}
		}
		if err := release(tx, key); err != nil {
			return err
		}
		if err := tx.Tx.PutString(ByAddress(p.Address), name); err != nil {
			return err
		}
		return tx.Put(key, p)
	})
	return err
}

// holderOf returns the key of the person whom the index key of an address names, or "".
func holderOf(tx *typed.Tx[Person], address string) (string, error) {
	e, err := tx.Tx.Get(ByAddress(address))
	if errors.Is(err, kv.ErrKeyNotFound) {
		return "", nil
	}
	return "person." + string(e.Value), err
}

// release deletes the index key of a person's address, if it names that person. Call it also when
// you delete a person.
func release(tx *typed.Tx[Person], key string) error {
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
	return tx.Delete(ByAddress(old.Value.Address))
}
