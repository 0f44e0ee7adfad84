package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"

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

// An index finds values by something else than their key. One transaction writes both, so they always agree.
func Example_index() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "people"})
	if err != nil {
		log.Fatal(err)
	}
	d := directory{typed.New[person](b)}
	fmt.Println(d.save(ctx, "ann", person{"ann@example.com"}))
	fmt.Println(d.save(ctx, "ann", person{"ann@example.org"})) // she has moved
	fmt.Println(d.save(ctx, "bob", person{"ann@example.com"})) // now the old address is free
	fmt.Println(errors.Is(d.save(ctx, "cy", person{"ann@example.org"}), kv.ErrKeyExists))

	e, err := b.Get(ctx, byAddress("ann@example.org"))
	fmt.Println(string(e.Value), err)
	// Output:
	// <nil>
	// <nil>
	// <nil>
	// true
	// ann <nil>
}
