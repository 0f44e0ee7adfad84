package tests_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

func TestSubmitWithoutCallback(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), apitest.NewBucket(t, db, kv.Config{})
		buffer := []byte("first")
		b.Submit(ctx, kv.PutOp("k", buffer), nil)
		copy(buffer, "later")
		b.Submit(ctx, kv.CreateOp("k", buffer), nil)
		b.Submit(ctx, kv.PutOp("no key", buffer), nil)
		apitest.Put(t, b, "last") // waits for the submitted writes
		e, err := b.Get(ctx, "k")
		require.NoError(t, err)
		require.Equal(t, "first", string(e.Value))
	})
}

func TestNilCallbacksDoNothing(t *testing.T) {
	ctx, db := t.Context(), kv.New()
	b := apitest.NewBucket(t, db, kv.Config{})
	c := b.Copy(">", nil, nil)
	c.OnCheckpoint(nil)
	apitest.Put(t, b, "k")
	require.NoError(t, c.Update(ctx))
	require.NoError(t, errOf(b.Delete(ctx, "k")))
	require.NoError(t, c.Update(ctx))
	require.True(t, c.IsCurrent())

	db.BeforeClose(nil)
	require.NoError(t, db.Close())
}

func TestNilFunctionOfAWritePanicsInItsCaller(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx, b := t.Context(), apitest.NewBucket(t, db, kv.Config{})
		require.Panics(t, func() { _, _ = b.Edit(ctx, "k", nil) })
		require.Panics(t, func() { _, _ = b.Transact(ctx, nil) })
		require.NoError(t, errOf(b.Edit(ctx, "k", func(kv.Entry) ([]byte, error) { return nil, nil })))
	})
}
