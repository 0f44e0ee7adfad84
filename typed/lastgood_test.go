package typed_test

import (
	"context"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

func TestLastGood(t *testing.T) {
	const fails = -1
	for steps, want := range map[string]int{
		"":                            0,
		"1 2":                         2,
		"1 2 bad":                     2,
		"1 bad bad bad":               1,
		"1 bad 3":                     3,
		"1 bad delete":                0,
		"1 brief bad":                 7,
		"1 brief bad wait":            fails,
		"bad":                         fails,
		"1 bad bad bad bad":           fails,
		"1 delete bad":                fails,
		"1 purge bad":                 fails,
		"brief bad wait":              fails,
		"1 brief-delete bad wait":     fails,
		"1 brief-delete wait bad":     fails,
		"1 2 recreate 3 4 bad":        fails,
		"1 other other other bad bad": 1,
	} {
		t.Run(steps, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, db, cfg := t.Context(), kv.New(), kv.Config{Bucket: "b", History: 4}
				defer db.Close()
				b, err := db.CreateBucket(ctx, cfg)
				require.NoError(t, err)
				m := typed.New[int](b).Map(">")
				for step := range strings.FieldsSeq(steps) {
					switch step {
					case "delete":
						_, err = b.Delete(ctx, "k")
					case "brief-delete":
						_, err = b.Delete(ctx, "k", kv.KeyTTL(time.Second))
					case "purge":
						_, err = b.Purge(ctx, "k")
					case "brief":
						_, err = b.PutString(ctx, "k", "7", kv.KeyTTL(time.Second))
					case "other":
						_, err = b.PutString(ctx, "other", "9")
					case "wait":
						time.Sleep(time.Minute)
					case "recreate":
						require.NoError(t, db.DeleteBucket(ctx, "b"))
						b, err = db.CreateBucket(ctx, cfg)
					default:
						_, err = b.PutString(ctx, "k", step)
					}
					require.NoError(t, err)
					_, _, _ = m.LastGood(ctx, "k") // what it has seen must not matter
				}
				got, ok, err := m.LastGood(ctx, "k")
				require.Equal(t, max(want, 0), got)
				require.Equal(t, want > 0, ok)
				if want != fails {
					require.NoError(t, err)
					return
				}
				_, _, getErr := m.Get(ctx, "k")
				require.ErrorIs(t, err, typed.ErrInvalidValue)
				require.Equal(t, getErr, err)
			})
		})
	}
}

// withBadValue returns a bucket in which the key k has had the value 1, and now has a bad one.
func withBadValue(t *testing.T) *kv.Bucket {
	b, err := kv.New().CreateBucket(t.Context(), kv.Config{Bucket: "b", History: 3})
	require.NoError(t, err)
	for _, value := range []string{"1", "worse", "bad"} {
		_, err := b.PutString(t.Context(), "k", value)
		require.NoError(t, err)
	}
	return b
}

// decoding returns a map of b that calls f before it decodes the value "worse".
func decoding(b *kv.Bucket, f func()) *typed.Map[int] {
	codec := typed.JSON[int]()
	decode := codec.Decode
	codec.Decode = func(data []byte) (int, error) {
		if string(data) == "worse" {
			f()
		}
		return decode(data)
	}
	return typed.With(b, codec).Map(">")
}

func TestLastGoodLeavesTheErrorToAll(t *testing.T) {
	m := typed.New[int](withBadValue(t)).Map(">")
	_, ok, err := m.LastGood(t.Context(), "k")
	require.NoError(t, err)
	require.True(t, ok)
	all, err := m.All(t.Context())
	require.ErrorIs(t, err, typed.ErrInvalidValue)
	require.Empty(t, maps.Collect(all))
}

func TestLastGoodReportsADoneContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	_, ok, err := decoding(withBadValue(t), cancel).LastGood(ctx, "k")
	require.ErrorIs(t, err, context.Canceled)
	require.False(t, ok)
}

func TestLastGoodFindsARepairThatTrimsTheHistory(t *testing.T) {
	b := withBadValue(t)
	m := decoding(b, func() {
		_, err := b.PutString(t.Context(), "k", "2")
		require.NoError(t, err)
	})
	got, _, err := m.LastGood(t.Context(), "k")
	require.NoError(t, err)
	require.Equal(t, 2, got)
}
