package base_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/base/inventory"
)

func TestDeadlineEndsWithItsValue(t *testing.T) {
	in := inventory.New()
	in.Set("overwritten", inventory.Value{Stamp: 1, Expires: 5})
	in.Set("deleted", inventory.Value{Stamp: 1, Expires: 5})
	in.Delete("deleted")
	for _, key := range []string{"overwritten", "deleted"} {
		in.Set(key, inventory.Value{Stamp: 3})
		v, _ := in.Get(key)
		require.Equal(t, inventory.Value{Stamp: 3}, v, key)
	}
	_, _, expires := in.NextExpiry()
	require.False(t, expires)
}
