package typed_test

import (
	"context"
	"encoding"
	"fmt"
	"io"
	"log"
	"maps"
	"math"
	"net/netip"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

type User struct {
	Name   string
	Visits int
}

func Example() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "users", History: 5})
	if err != nil {
		log.Fatal(err)
	}
	users := typed.New[User](b)
	if _, err := users.Create(ctx, "ann", User{Name: "Ann"}); err != nil {
		log.Fatal(err)
	}
	_, err = users.Edit(ctx, "ann", func(old typed.Entry[User]) (User, error) {
		old.Value.Visits++
		return old.Value, nil
	})
	if err != nil {
		log.Fatal(err)
	}
	for e, err := range users.Entries(ctx, ">") {
		fmt.Println(e.Key, e.Value.Visits, e.Revision, err)
	}
	// Output:
	// ann 1 2 <nil>
}

// Any pair of functions is a codec, here those of package netip.
func ExampleWith() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "hosts"})
	if err != nil {
		log.Fatal(err)
	}
	hosts := typed.With(b, typed.Codec[netip.Addr]{
		Encode: netip.Addr.MarshalBinary,
		Decode: func(data []byte) (addr netip.Addr, err error) {
			err = encoding.BinaryUnmarshaler(&addr).UnmarshalBinary(data)
			return addr, err
		},
	})
	if _, err := hosts.Put(ctx, "gateway", netip.MustParseAddr("192.0.2.1")); err != nil {
		log.Fatal(err)
	}
	e, err := hosts.Get(ctx, "gateway")
	fmt.Println(e.Value, e.Size, err)
	// Output:
	// 192.0.2.1 4 <nil>
}

// Apply writes both accounts or none. It takes bytes, which Encode makes.
func ExampleBucket_Encode() {
	ctx := context.Background()
	b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "accounts"})
	if err != nil {
		log.Fatal(err)
	}
	accounts := typed.New[int](b)
	if _, err := accounts.Load(ctx, maps.All(map[string]int{"ann": 100, "bob": 20})); err != nil {
		log.Fatal(err)
	}
	add := func(key string, amount int) kv.Op {
		account, err := accounts.Get(ctx, key)
		if err != nil {
			log.Fatal(err)
		}
		data, err := accounts.Encode(key, account.Value+amount)
		if err != nil {
			log.Fatal(err)
		}
		return kv.UpdateOp(key, data, account.Revision)
	}
	if _, err := accounts.Apply(ctx, add("ann", -30), add("bob", 30)); err != nil {
		log.Fatal(err) // kv.ErrRevisionMismatch: another write came first, so read again
	}
	for e, err := range accounts.Entries(ctx, ">") {
		fmt.Println(e.Key, e.Value, err)
	}
	// Output:
	// ann 70 <nil>
	// bob 50 <nil>
}

func bucket(t *testing.T) *typed.Bucket[User] {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "users", History: 5})
	require.NoError(t, err)
	return typed.New[User](b)
}

func TestUndecodableValueNamesKeyAndRevision(t *testing.T) {
	ctx, b := t.Context(), bucket(t)
	_, err := b.Put(ctx, "a", User{Name: "Ann"})
	require.NoError(t, err)
	_, err = b.Bucket.PutString(ctx, "b", "no JSON")
	require.NoError(t, err)
	_, err = b.Put(ctx, "c", User{Name: "Cy"})
	require.NoError(t, err)

	invalid := func(err error) {
		t.Helper()
		var detail *typed.ValueError
		require.ErrorAs(t, err, &detail)
		require.ErrorIs(t, err, typed.ErrInvalidValue)
		require.Equal(t, "b", detail.Key)
		require.EqualValues(t, 2, detail.Revision)
	}
	e, err := b.Get(ctx, "b")
	invalid(err)
	require.Equal(t, "no JSON", string(e.Entry.Value), "the bytes are there")
	_, err = b.GetRevision(ctx, "b", 2)
	invalid(err)
	_, err = b.Edit(ctx, "b", func(typed.Entry[User]) (User, error) {
		t.Error("edit is called without the old value")
		return User{}, nil
	})
	invalid(err)

	var names []string
	for e, err := range b.Entries(ctx, ">") {
		if e.Key == "b" {
			invalid(err)
		}
		names = append(names, e.Key+e.Value.Name)
	}
	require.Equal(t, []string{"aAnn", "b", "cCy"}, names, "the listing continues")

	w, err := b.Watch(ctx, ">")
	require.NoError(t, err)
	names = nil
	for e, err := range w.Events(ctx) {
		if e.CaughtUp {
			break
		}
		if e.Key == "b" {
			invalid(err)
		}
		names = append(names, e.Key+e.Value.Name)
	}
	require.Equal(t, []string{"aAnn", "b", "cCy"}, names, "the watch continues")

	_, err = b.Put(ctx, "b", User{Name: "Bo"})
	require.NoError(t, err)
	history, err := b.History(ctx, "b")
	invalid(err)
	require.Equal(t, "Bo", history[1].Value.Name, "the history is complete")
}

func TestMarkersHaveNoValue(t *testing.T) {
	ctx, b := t.Context(), bucket(t)
	_, err := b.Put(ctx, "a", User{Name: "Ann"})
	require.NoError(t, err)
	_, err = b.Delete(ctx, "a")
	require.NoError(t, err)
	history, err := b.History(ctx, "a")
	require.NoError(t, err)
	require.Equal(t, kv.Delete, history[1].Operation)
	require.Zero(t, history[1].Value)
	_, err = b.Edit(ctx, "a", func(old typed.Entry[User]) (User, error) {
		require.Zero(t, old.Value)
		return User{Name: "Ann again"}, nil
	})
	require.NoError(t, err)
}

func TestMetaOnly(t *testing.T) {
	ctx, b := t.Context(), bucket(t)
	_, err := b.Put(ctx, "a", User{Name: "Ann"})
	require.NoError(t, err)
	for e, err := range b.Entries(ctx, ">", kv.MetaOnly()) {
		require.NoError(t, err)
		require.Zero(t, e.Value)
		require.NotZero(t, e.Size)
	}
}

func TestValueThatCannotBeEncoded(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "users"})
	require.NoError(t, err)
	_, err = typed.New[func()](b).Put(t.Context(), "a", nil)
	require.ErrorIs(t, err, typed.ErrInvalidValue)
	st, err := b.Status(t.Context())
	require.NoError(t, err)
	require.Zero(t, st.Newest)
}

func TestThePast(t *testing.T) {
	ctx, b := t.Context(), bucket(t)
	n, err := b.Load(ctx, maps.All(map[string]User{"ann": {Name: "Ann"}}))
	require.NoError(t, err)
	require.Equal(t, 1, n)
	_, err = b.Put(ctx, "ann", User{Name: "Anna"})
	require.NoError(t, err)
	e, err := b.GetAt(ctx, "ann", 1)
	require.NoError(t, err)
	require.Equal(t, "Ann", e.Value.Name)
	for e, err := range b.EntriesAt(ctx, ">", 1) {
		require.NoError(t, err)
		require.Equal(t, "Ann", e.Value.Name)
	}
}

func TestLoadStopsAtAnInvalidValue(t *testing.T) {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "numbers"})
	require.NoError(t, err)
	numbers := typed.New[float64](b)
	n, err := numbers.Load(t.Context(), func(yield func(string, float64) bool) {
		_ = yield("a", 1) && yield("b", math.NaN()) && yield("c", 3)
	})
	require.ErrorIs(t, err, typed.ErrInvalidValue)
	require.ErrorContains(t, err, `"b"`)
	require.Equal(t, 1, n)
	_, err = numbers.Load(t.Context(), nil)
	require.ErrorIs(t, err, kv.ErrInvalidOption)
}

// A transaction has typed values too, also of several types. A value that cannot be encoded ends it.
func TestTransact(t *testing.T) {
	ctx, users := t.Context(), bucket(t)
	visits := typed.New[float64](users.Bucket)
	_, err := users.Put(ctx, "ann", User{Name: "Ann", Visits: 1})
	require.NoError(t, err)
	revision, err := users.Transact(ctx, func(tx *typed.Tx[User]) error {
		ann, err := tx.Get("ann")
		require.NoError(t, err)
		ann.Value.Visits++
		require.NoError(t, tx.Update("ann", ann.Value, ann.Revision))
		require.ErrorIs(t, tx.Create("ann", User{}), kv.ErrKeyExists)
		require.NoError(t, tx.Edit("bob", func(old typed.Entry[User]) (User, error) {
			require.Zero(t, old.Value)
			return User{Name: "Bob"}, nil
		}))
		for e, err := range tx.Entries("*") {
			require.NoError(t, err)
			require.NotEmpty(t, e.Value.Name)
		}
		before, err := tx.GetAt("ann", 1)
		require.NoError(t, err)
		require.Equal(t, 1, before.Value.Visits)
		before, err = tx.GetRevision("ann", 1)
		require.NoError(t, err)
		require.Equal(t, 1, before.Value.Visits)
		history, err := tx.History("ann")
		require.NoError(t, err)
		require.Equal(t, "Ann", history[0].Value.Name)

		require.ErrorIs(t, visits.In(tx.Tx).Put("visits.all", math.NaN()), typed.ErrInvalidValue)
		return visits.In(tx.Tx).Put("visits.all", 2)
	})
	require.NoError(t, err)
	require.EqualValues(t, 4, revision)
	ann, err := users.Get(ctx, "ann")
	require.NoError(t, err)
	require.Equal(t, 2, ann.Value.Visits)
}

func TestValueErrorNamesOnlyARevisionThatExists(t *testing.T) {
	err := &typed.ValueError{Bucket: "b", Key: "k", Err: io.EOF}
	require.EqualError(t, err, `kv: invalid value of key "k" in bucket "b": EOF`)
	err.Revision = 1
	require.EqualError(t, err, `kv: invalid value of key "k" in bucket "b" at revision 1: EOF`)
}

func TestSequencesStop(t *testing.T) {
	ctx, b := t.Context(), bucket(t)
	_, err := b.Load(ctx, func(yield func(string, User) bool) {
		for yield("no key", User{}) {
		}
	})
	require.ErrorIs(t, err, kv.ErrInvalidKey)

	_, err = b.Load(ctx, maps.All(map[string]User{"a": {}, "b": {}}))
	require.NoError(t, err)
	for e := range b.Entries(ctx, ">") {
		require.Equal(t, "a", e.Key)
		break
	}
	all, err := b.Map(">").All(ctx)
	require.NoError(t, err)
	for key := range all {
		require.Equal(t, "a", key)
		break
	}

	w, err := b.Watch(ctx, ">")
	require.NoError(t, err)
	w.Stop()
	failures := 0
	for _, err := range w.Events(ctx) {
		failures++
		require.Error(t, err)
		require.Equal(t, 1, failures)
	}
}
