package typed_test

import (
	"context"
	"fmt"
	"log"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natskvtest"
	"github.com/revkv/kv/natskv/typed"
	kvtyped "github.com/revkv/kv/typed"
)

type User struct {
	Name   string
	Visits int
}

func Example() {
	ctx := context.Background()
	js := natskv.New(kv.New()) // or jetstream.New with a connection to a cluster
	b, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "users"})
	if err != nil {
		log.Fatal(err)
	}
	users := typed.New[User](b)
	if _, err := users.Put(ctx, "ann", User{Name: "Ann"}); err != nil {
		log.Fatal(err)
	}
	for e, err := range users.Entries(ctx, ">") {
		fmt.Println(e.Key(), e.Value.Name, err)
	}
	// Output:
	// ann Ann <nil>
}

func buckets(t *testing.T, test func(t *testing.T, b *typed.Bucket[User])) {
	for name, js := range map[string]jetstream.KeyValueManager{"interface": natskv.New(kv.New()), "connection": natskvtest.JetStream(t)} {
		t.Run(name, func(t *testing.T) {
			b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "users", History: 5})
			require.NoError(t, err)
			test(t, typed.New[User](b))
		})
	}
}

func TestConcurrentEditsLoseNothing(t *testing.T) {
	buckets(t, func(t *testing.T, b *typed.Bucket[User]) {
		var editors sync.WaitGroup
		for range 4 {
			editors.Go(func() {
				for range 10 {
					_, err := b.Edit(t.Context(), "ann", func(old typed.Entry[User]) (User, error) {
						return User{Name: "Ann", Visits: old.Value.Visits + 1}, nil
					})
					require.NoError(t, err)
				}
			})
		}
		editors.Wait()
		e, err := b.Get(t.Context(), "ann")
		require.NoError(t, err)
		require.Equal(t, User{"Ann", 40}, e.Value)
	})
}

func TestUndecodableValueNamesKeyAndRevision(t *testing.T) {
	buckets(t, func(t *testing.T, b *typed.Bucket[User]) {
		ctx := t.Context()
		_, err := b.KeyValue.PutString(ctx, "a", "no JSON")
		require.NoError(t, err)
		_, err = b.Put(ctx, "b", User{Name: "Bo"})
		require.NoError(t, err)
		require.NoError(t, b.Delete(ctx, "c"))

		_, err = b.Get(ctx, "a")
		var invalid *kvtyped.ValueError
		require.ErrorAs(t, err, &invalid)
		require.EqualValues(t, 1, invalid.Revision)
		_, err = b.History(ctx, "a")
		require.ErrorIs(t, err, kvtyped.ErrInvalidValue)

		var seen []string
		for e, err := range b.Entries(ctx, ">") {
			if e.Key() == "a" {
				require.ErrorIs(t, err, kvtyped.ErrInvalidValue)
			}
			seen = append(seen, e.Key()+e.Value.Name)
		}
		require.Equal(t, []string{"a", "bBo"}, seen)

		w, err := b.Watch(ctx, "c")
		require.NoError(t, err)
		e, err := w.Next(ctx)
		require.NoError(t, err)
		require.Zero(t, e.Value, "a marker has no value")
		e, err = w.Next(ctx)
		require.NoError(t, err)
		require.True(t, e.CaughtUp)
		require.NoError(t, w.Stop())
		_, err = w.Next(ctx)
		require.ErrorIs(t, err, kv.ErrWatcherStopped)
	})
}

// An empty value is one that JSON does not accept. Without options it is reported.
func TestMetaOnly(t *testing.T) {
	type wrapped struct{ jetstream.WatchOpt }
	buckets(t, func(t *testing.T, b *typed.Bucket[User]) {
		ctx := t.Context()
		_, err := b.Put(ctx, "a", User{Name: "Ann"})
		require.NoError(t, err)
		for _, opts := range [][]jetstream.WatchOpt{
			{jetstream.MetaOnly()},
			{jetstream.MetaOnly(), jetstream.IgnoreDeletes()},
			{wrapped{jetstream.MetaOnly()}},
		} {
			w, err := b.Watch(ctx, ">", opts...)
			require.NoError(t, err)
			e, err := w.Next(ctx)
			require.NoError(t, err)
			require.Equal(t, "a", e.Key())
			require.Zero(t, e.Value)
			require.NoError(t, w.Stop())
			history, err := b.History(ctx, "a", opts...)
			require.NoError(t, err)
			require.Len(t, history, 1)
			require.Zero(t, history[0].Value)
		}

		_, err = b.KeyValue.Put(ctx, "a", nil)
		require.NoError(t, err)
		w, err := b.Watch(ctx, ">", jetstream.IgnoreDeletes())
		require.NoError(t, err)
		_, err = w.Next(ctx)
		require.ErrorIs(t, err, kvtyped.ErrInvalidValue)
		require.NoError(t, w.Stop())
	})
}

func TestWatchersHaveValues(t *testing.T) {
	buckets(t, func(t *testing.T, b *typed.Bucket[User]) {
		ctx := t.Context()
		for _, key := range []string{"a", "b", "c"} {
			_, err := b.Put(ctx, key, User{Name: key})
			require.NoError(t, err)
		}
		patterns := []string{"a", "c"}
		some, err := b.WatchFiltered(ctx, patterns)
		require.NoError(t, err)
		require.Equal(t, []string{"a", "c"}, patterns, "unlike in the client")
		all, err := b.WatchAll(ctx)
		require.NoError(t, err)
		for w, want := range map[*typed.Watcher[User]][]string{some: {"a", "c"}, all: {"a", "b", "c"}} {
			var names []string
			for e, err := range w.Events(ctx) {
				require.NoError(t, err)
				if e.CaughtUp {
					break
				}
				names = append(names, e.Value.Name)
			}
			require.Equal(t, want, names)
			require.NoError(t, w.Stop())
		}
	})
}

func TestEditKeepsUnknownFields(t *testing.T) {
	buckets(t, func(t *testing.T, b *typed.Bucket[User]) {
		_, err := b.PutString(t.Context(), "ann", "plain text")
		require.ErrorIs(t, err, kvtyped.ErrInvalidValue)
		_, err = b.PutString(t.Context(), "ann", `{"Name":"Ann","Email":"ann@example.com"}`)
		require.NoError(t, err)
		_, err = b.Edit(t.Context(), "ann", func(old typed.Entry[User]) (User, error) {
			old.Value.Visits++
			return old.Value, nil
		})
		require.NoError(t, err)
		e, err := b.Get(t.Context(), "ann")
		require.NoError(t, err)
		require.Equal(t, `{"Name":"Ann","Email":"ann@example.com","Visits":1}`, string(e.KeyValueEntry.Value()))
	})
}
