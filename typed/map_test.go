package typed_test

import (
	"context"
	"fmt"
	"log"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// A map has each write at once, and tells of values that have another type.
func TestMap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "ages"})
		require.NoError(t, err)
		ages := typed.New[int](b)
		m := ages.Map(">")
		has := func(want map[string]int) {
			t.Helper()
			all, err := m.All(ctx)
			require.NoError(t, err)
			require.Equal(t, want, maps.Collect(all))
			for _, key := range []string{"ann", "bob"} {
				value, ok, err := m.Get(ctx, key)
				require.NoError(t, err)
				require.Equal(t, want[key], value)
				_, has := want[key]
				require.Equal(t, has, ok)
			}
		}
		has(map[string]int{})
		put := func(key string, age int, opts ...kv.PutOption) {
			_, err := ages.Put(ctx, key, age, opts...)
			require.NoError(t, err)
		}
		put("ann", 30)
		has(map[string]int{"ann": 30})
		put("ann", 31)
		put("bob", 40, kv.KeyTTL(time.Second))
		has(map[string]int{"ann": 31, "bob": 40})
		time.Sleep(time.Second)
		has(map[string]int{"ann": 31})
		_, err = b.Erase(ctx, "ann", 9)
		require.NoError(t, err)
		has(map[string]int{})

		_, err = b.PutString(ctx, "ann", "old")
		require.NoError(t, err)
		_, ok, err := m.Get(ctx, "ann")
		require.False(t, ok)
		require.ErrorIs(t, err, typed.ErrInvalidValue)
		_, err = m.All(ctx)
		require.ErrorIs(t, err, typed.ErrInvalidValue)
		put("ann", 32)
		has(map[string]int{"ann": 32})
	})
}

func TestLoopsShareASnapshotOfAllInKeyOrder(t *testing.T) {
	b := newBoard(t)
	for _, key := range []string{"c", "a", "d", "b"} {
		b.put(key, 0)
	}
	all, err := b.m.All(t.Context())
	require.NoError(t, err)
	b.delete("a")
	_, err = b.m.All(t.Context()) // updates the map
	require.NoError(t, err)

	var loops sync.WaitGroup
	for range 3 {
		loops.Go(func() {
			keys := ""
			for key := range all {
				keys += key
			}
			assert.Equal(t, "abcd", keys)
		})
	}
	loops.Wait()
}

func ExampleBucket_Map() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "ages"})
	if err != nil {
		log.Fatal(err)
	}
	if _, err := b.PutString(ctx, "ann", "30"); err != nil {
		log.Fatal(err)
	}

	ages := typed.New[int](b).Map(">")
	age, ok, err := ages.Get(ctx, "ann") // sees every write that has returned before
	fmt.Println(age, ok, err)
	// Output: 30 true <nil>
}

func BenchmarkMapGet(b *testing.B) {
	ctx := b.Context()
	bucket, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "ages"})
	require.NoError(b, err)
	ages := typed.New[int](bucket)
	_, err = ages.Put(ctx, "ann", 30)
	require.NoError(b, err)
	m := ages.Map(">")
	for b.Loop() {
		_, _, _ = m.Get(ctx, "ann")
	}
}

func TestMapRecoversAfterAPanicOfItsDecoder(t *testing.T) {
	ctx := t.Context()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "initials", History: 5})
	require.NoError(t, err)
	initial := func(data []byte) (int, error) { return int(data[0]), nil }
	initials := typed.With(b, typed.Codec[int]{Encode: typed.JSON[int]().Encode, Decode: initial})
	m := initials.Map(">")

	_, err = b.PutString(ctx, "name", "")
	require.NoError(t, err)
	require.Panics(t, func() { _, _, _ = m.Get(ctx, "name") })

	_, err = b.PutString(ctx, "name", "revkv")
	require.NoError(t, err)
	got, ok, err := m.Get(ctx, "name")
	require.NoError(t, err)
	require.True(t, ok)
	require.Equal(t, int('r'), got)
}

func TestContextInterruptsAReadThatWaitsForAnUpdate(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "b"})
	require.NoError(t, err)
	_, err = b.PutString(t.Context(), "k", "worse")
	require.NoError(t, err)
	done, cancel := context.WithCancel(t.Context())
	cancel()
	var m *typed.Map[int]
	var waitErr error
	m = decoding(b, func() { _, _, waitErr = m.Get(done, "k") })
	_, _, err = m.Get(t.Context(), "k")
	require.ErrorIs(t, err, typed.ErrInvalidValue)
	require.ErrorIs(t, waitErr, context.Canceled)
}
