package repository

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestMemoHasAnEntryOnce(t *testing.T) {
	m := Memo{crashfs.New(), "memo"}
	for _, entry := range []string{"a", "b", "a"} {
		m.Add(entry)
	}
	require.Equal(t, []string{memoLine("a"), memoLine("b")}, m.lines())
}

func TestGoneRepositoryOfAServerIsRenewedFromTheServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, false).w
		w.CatchUp = func(context.Context) (map[string]error, error) { return nil, nil }
		require.ErrorContains(t, w.goneError(ErrNoRepository), "--force --server <url> --replica-dir ")
	})
}
