package docs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"testing"
	"testing/synctest"
	"time"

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

// Package typed gives values a Go type.
func Example_typed() {
	type User struct {
		Name   string
		Visits int
	}
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "users"})

	users := typed.New[User](b)
	if _, err := users.Create(ctx, "ann", User{Name: "Ann"}); err != nil {
		log.Fatal(err)
	}
	_, err := users.Edit(ctx, "ann", func(old typed.Entry[User]) (User, error) {
		old.Value.Visits++
		return old.Value, nil
	})
	if err != nil {
		log.Fatal(err)
	}
	for e, err := range users.Entries(ctx, ">") {
		fmt.Println(e.Revision, e.Key, e.Value.Name, e.Value.Visits, err)
	}
	// Output:
	// 2 ann Ann 1 <nil>
}

// Package textkey makes a valid key of any text.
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
	b := exampleBucket(ctx, kv.Config{Bucket: "hosts"})
	examplePut(ctx, b, "eu.db.1", "up", "eu.web.1", "up", "eu.web.20", "down", "us.web.1", "up", "user-7", "up")
	list := func(pattern string, opts ...kv.ListOption) (keys []string) {
		for key, err := range b.Keys(ctx, pattern, opts...) {
			if err != nil {
				log.Fatal(err)
			}
			keys = append(keys, key)
		}
		return keys
	}
	fmt.Println(list("*.web.*"))
	fmt.Println(list("eu.>"))
	fmt.Println(list(">", kv.Prefix("us")))
	fmt.Println(list(">", kv.Between("eu.web.2", "us")))
	fmt.Println(list(">", kv.After("eu.web.1"), kv.Limit(2)))

	for e, err := range b.Entries(ctx, "eu.web.*") {
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(e.Key, string(e.Value))
	}
	// Output:
	// [eu.web.1 eu.web.20 us.web.1]
	// [eu.db.1 eu.web.1 eu.web.20]
	// [us.web.1 user-7]
	// [eu.web.20]
	// [eu.web.20 us.web.1]
	// eu.web.1 up
	// eu.web.20 down
}

// A follower continues behind the last revision that it has seen.
func Example_resume() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings"})
	examplePut(ctx, b, "color", "red", "size", "XL", "color", "blue")
	follow := func(seen uint64) {
		w, err := b.Watch(ctx, ">", kv.ResumeAfter(seen))
		if errors.Is(err, kv.ErrPositionLost) { // it would miss something: begin again
			w, err = b.Watch(ctx, ">")
		}
		if err != nil {
			log.Fatal(err)
		}
		defer w.Stop()
		for event, err := range w.Events(ctx) {
			if err != nil {
				log.Fatal(err)
			}
			if event.CaughtUp {
				break // a real follower goes on
			}
			fmt.Println(event.Revision, event.Key, string(event.Value))
		}
	}
	follow(2)
	follow(7)
	// Output:
	// 3 color blue
	// 2 size XL
	// 3 color blue
}

// RevisionAt and GetAt show the changes since a time, with the values before and after.
func Example_changes() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: 10})
	examplePut(ctx, b, "color", "red", "size", "XL")
	yesterday := time.Now()
	examplePut(ctx, b, "color", "green", "color", "blue", "shape", "round")

	then, err := b.RevisionAt(ctx, yesterday)
	if err != nil {
		log.Fatal(err)
	}
	for now, err := range b.Entries(ctx, ">") {
		if err != nil {
			log.Fatal(err)
		}
		if now.Revision > then {
			before, err := b.GetAt(ctx, now.Key, then)
			if err != nil && !errors.Is(err, kv.ErrKeyNotFound) {
				log.Fatal(err)
			}
			fmt.Printf("%s: %q is now %q\n", now.Key, before.Value, now.Value)
		}
	}
	// Output:
	// color: "red" is now "blue"
	// shape: "" is now "round"
}

// As far as the history goes back, a bucket can be read as it was.
func Example_past() {
	ctx := context.Background()
	b := exampleBucket(ctx, kv.Config{Bucket: "settings", History: 10})
	examplePut(ctx, b, "color", "red", "size", "XL")
	noon := time.Now()
	examplePut(ctx, b, "color", "blue", "shape", "round")

	then, err := b.RevisionAt(ctx, noon)
	if err != nil {
		log.Fatal(err)
	}
	for e, err := range b.EntriesAt(ctx, ">", then) {
		if err != nil {
			log.Fatal(err) // kv.ErrHistoryTrimmed: the history does not go back so far
		}
		fmt.Println(e.Key, string(e.Value))
	}
	// Output:
	// color red
	// size XL
}

// A program meets a full disk, a failed one and a power cut in a test, on a disk in memory.
func Example_disk() {
	ctx := context.Background()
	disk := crashfs.New()
	db, err := kv.Open("data", kv.FileSystem(disk))
	if err != nil {
		log.Fatal(err)
	}
	b, err := db.EnsureBucket(ctx, kv.Config{Bucket: "settings"})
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

// In a bubble a day of TTL passes at once.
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
