package disk_test

import (
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/onepass"
	"github.com/revkv/kv/internal/testkit/apitest"
)

// takeAll takes the remaining descriptors, and returns their number.
func takeAll() (n int) {
	for onepass.TakeDescriptor() {
		n++
	}
	return n
}

func returnAll(n int) {
	for range n {
		onepass.ReturnDescriptor()
	}
}

func TestLargeSegmentsStayUnmappedWhileDescriptorsLast(t *testing.T) {
	dir := t.TempDir()
	db, err := kv.Open(dir)
	require.NoError(t, err)
	b := apitest.NewBucket(t, db, kv.Config{Bucket: "b"})
	value := strings.Repeat("v", 2<<20)
	_, err = b.PutString(t.Context(), "k", value)
	require.NoError(t, err)
	require.NoError(t, db.Close())

	isMapped := func(opts ...kv.OpenOption) bool {
		db, err := kv.OpenReadOnly(dir, opts...)
		require.NoError(t, err)
		defer db.Close()
		reopened, err := db.Bucket(t.Context(), b.Name())
		require.NoError(t, err)
		e, err := reopened.Get(t.Context(), "k")
		require.NoError(t, err)
		require.True(t, string(e.Value) == value)
		mappings, err := os.ReadFile("/proc/self/maps")
		require.NoError(t, err)
		return strings.Contains(string(mappings), ".seg\n")
	}
	canMap := isMapped()
	spare := takeAll()
	require.Equal(t, canMap, isMapped(once))
	returnAll(spare)

	require.False(t, isMapped(once))
	require.Equal(t, spare, takeAll(), "a descriptor was not returned")
	returnAll(spare)
}
