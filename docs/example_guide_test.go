package docs_test

import (
	"context"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"log"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
	"github.com/revkv/kv/textkey"
	"github.com/revkv/kv/typed"
)

// exampleBucket returns an empty in-memory bucket.
func exampleBucket(ctx context.Context, cfg kv.Config) *kv.Bucket {
	b, err := kv.New().CreateBucket(ctx, cfg)
	if err != nil {
		log.Fatal(err)
	}
	return b
}

// examplePut writes pairs of keys and values.
func examplePut(ctx context.Context, b *kv.Bucket, keysAndValues ...string) {
	for i := 0; i < len(keysAndValues); i += 2 {
		if _, err := b.PutString(ctx, keysAndValues[i], keysAndValues[i+1]); err != nil {
			log.Fatal(err)
		}
	}
}

type User struct {
	Name   string
	Visits int
}

func visit(ctx context.Context, b *kv.Bucket) error {
	users := typed.New[User](b)
	_, err := users.Edit(ctx, "ann", func(old typed.Entry[User]) (User, error) {
		return User{Name: "Ann", Visits: old.Value.Visits + 1}, nil // old.Value is zero for a new key
	})
	return err
}

func TestTypedValues(t *testing.T) {
	b := kvtest.NewBucket(t, kv.Config{})
	runAgain(t, inMemory(b), func() error { return visit(t.Context(), b) })
	e, err := typed.New[User](b).Get(t.Context(), "ann")
	require.NoError(t, err)
	require.Equal(t, User{Name: "Ann", Visits: 1 + concurrentRuns}, e.Value)
}

type Cart struct {
	Lines []Line `json:"lines"`
}

type Line struct {
	SKU  string                    `json:"sku"`
	Qty  int                       `json:"qty"`
	Rest map[string]jsontext.Value `json:",embed"`
}

func TestRestCarriesUnknownFields(t *testing.T) {
	b := kvtest.NewBucket(t, kv.Config{})
	_, err := b.PutString(t.Context(), "ann", `{"lines":[{"sku":"tea","qty":1,"gift":true}]}`)
	require.NoError(t, err)
	_, err = typed.New[Cart](b).Edit(t.Context(), "ann", func(old typed.Entry[Cart]) (Cart, error) {
		old.Value.Lines[0].Qty++
		return old.Value, nil
	})
	require.NoError(t, err)
	e, err := b.Get(t.Context(), "ann")
	require.NoError(t, err)
	require.JSONEq(t, `{"lines":[{"sku":"tea","qty":2,"gift":true}]}`, string(e.Value))
}

// Package textkey encodes any string as a valid key.
func Example_textKeys() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "users"})

	if _, err := b.PutString(ctx, textkey.Encode("ann@example.com"), "Ann"); err != nil {
		log.Fatal(err)
	}
	for key, err := range b.Keys(ctx, ">") {
		if err != nil {
			log.Fatal(err)
		}
		text, err := textkey.Decode(key)
		fmt.Println(key, text, err)
	}
	// Output:
	// ann=40example.com ann@example.com <nil>
}

// Patterns select whole tokens. Prefixes and ranges select any keys.
func Example_select() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "shop"})
	examplePut(ctx, b, "price.cake", "4", "price.tea", "3", "price.toast", "2", "price.water", "1", "price.wine", "6", "sold.tea", "1")
	list := func(pattern string, opts ...kv.ListOption) (keys []string) {
		for key, err := range b.Keys(ctx, pattern, opts...) {
			if err != nil {
				log.Fatal(err)
			}
			keys = append(keys, key)
		}
		return keys
	}
	fmt.Println(list("price.>"))
	fmt.Println(list("price.>", kv.Prefix("price.t")))
	fmt.Println(list("price.>", kv.Between("price.a", "price.n")))
	fmt.Println(list("price.>", kv.After("price.tea"), kv.Limit(2)))
	fmt.Println(list("price.>", kv.Reverse(), kv.Limit(1)))
	// Output:
	// [price.cake price.tea price.toast price.water price.wine]
	// [price.tea price.toast]
	// [price.cake]
	// [price.toast price.water]
	// [price.wine]
}

// A bucket can be read as it was at an earlier time, as far as its history reaches.
func Example_past() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: 10})
	examplePut(ctx, b, "color", "red", "size", "XL")
	noon := time.Now()
	for !time.Now().After(noon) { // a coarse clock must advance before the next write
		runtime.Gosched()
	}
	examplePut(ctx, b, "color", "blue", "shape", "round")

	then, err := b.RevisionAt(ctx, noon)
	if err != nil {
		log.Fatal(err)
	}
	for e, err := range b.EntriesAt(ctx, ">", then) {
		if err != nil {
			log.Fatal(err) // kv.ErrHistoryTrimmed: keys may be missing
		}
		fmt.Println(e.Key, string(e.Value))
	}

	changes, err := b.ChangesSince(ctx, ">", then)
	if err != nil {
		log.Fatal(err)
	}
	for _, c := range changes {
		fmt.Printf("%s: %q is now %q\n", c.Now.Key, c.Before.Value, c.Now.Value)
	}
	// Output:
	// color red
	// size XL
	// color: "red" is now "blue"
	// shape: "" is now "round"
}

// A simulated disk lets a test cause a full disk and a power loss.
func Example_disk() {
	ctx := context.Background()
	disk := crashfs.New()
	db, err := kv.Open("data", kv.FileSystem(disk))
	if err != nil {
		log.Fatal(err)
	}
	b, err := db.CreateBucket(ctx, kv.Config{Bucket: "settings"})
	if err != nil {
		log.Fatal(err)
	}
	examplePut(ctx, b, "color", "red")

	disk.SetCapacity(0) // the disk is full
	_, err = b.Put(ctx, "photo", make([]byte, 1<<20))
	fmt.Println(errors.Is(err, kv.ErrNotWritten))
	disk.SetCapacity(-1)

	afterPowerCut, err := kv.Open("data", kv.FileSystem(disk.Strict()))
	if err != nil {
		log.Fatal(err)
	}
	b, err = afterPowerCut.Bucket(ctx, "settings")
	if err != nil {
		log.Fatal(err)
	}
	e, err := b.Get(ctx, "color")
	fmt.Println(string(e.Value), err)
	// Output:
	// true
	// red <nil>
}

// In a synctest bubble, a day of TTL passes instantly.
func TestSessionExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := kvtest.NewBucket(t, kv.Config{TTL: 24 * time.Hour})
		if _, err := b.PutString(t.Context(), "token", "ann"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(24 * time.Hour) // takes no time
		if _, err := b.Get(t.Context(), "token"); !errors.Is(err, kv.ErrKeyNotFound) {
			t.Fatal("the session has not expired:", err)
		}
	})
}

// AnyKey accepts the keys that other NATS clients write.
func Example_anyKey() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "users"})

	_, err := b.PutString(ctx, "user:1", "Ann", kv.AnyKey())
	if err != nil {
		log.Fatal(err)
	}
	e, err := b.Get(ctx, "user:1")
	fmt.Println(string(e.Value), err)
	// Output: Ann <nil>
}

func TestAbsentForeignKeyCanBeInvalid(t *testing.T) {
	_, err := kvtest.NewBucket(t, kv.Config{}).Get(t.Context(), "user:1")
	require.ErrorIs(t, err, kv.ErrInvalidKey)
}

func TestExpiryRemovesAKeyAlsoFromThePast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b := kvtest.NewBucket(t, kv.Config{History: 5})
		examplePut(ctx, b, "price", "permanent")
		override, err := b.PutString(ctx, "price", "temporary", kv.KeyTTL(time.Minute))
		require.NoError(t, err)
		time.Sleep(time.Minute)

		_, err = b.History(ctx, "price")
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
		_, err = b.GetAt(ctx, "price", override)
		require.ErrorIs(t, err, kv.ErrKeyNotFound)
		for e, err := range b.EntriesAt(ctx, ">", override) {
			t.Error("the listing is not empty:", e, err)
		}

		examplePut(ctx, b, "later", "1")
		_, err = b.GetAt(ctx, "price", override)
		require.ErrorIs(t, err, kv.ErrHistoryTrimmed)
	})
}

// Submit pipelines the writes of one goroutine.
func Example_submit() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "readings"})
	readings := []string{"20.5", "20.7", "21.0"}

	results := make(chan error, len(readings))
	for i, reading := range readings {
		op := kv.PutOp(fmt.Sprintf("reading.%04d", i), []byte(reading))
		b.Submit(ctx, op, func(_ uint64, err error) { results <- err })
	}
	for range readings {
		if err := <-results; err != nil {
			log.Fatal(err)
		}
	}
	status, err := b.Status(ctx)
	fmt.Println(status.Keys, err)
	// Output: 3 <nil>
}

// With DeleteMarkerTTL, deleted keys leave nothing behind.
func TestDeleteMarkersExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, db := t.Context(), kv.New()
		jobs, err := db.CreateBucket(ctx, kv.Config{Bucket: "jobs", DeleteMarkerTTL: time.Minute})
		require.NoError(t, err)
		examplePut(ctx, jobs, "job.1", "send mail")
		_, err = jobs.Delete(ctx, "job.1")
		require.NoError(t, err)
		time.Sleep(time.Minute)
		status, err := jobs.Status(ctx)
		require.NoError(t, err)
		require.Zero(t, status.Values)
	})
}
