package inventory

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeadlineEndsWithItsValue(t *testing.T) {
	in := New()
	in.Set("overwritten", Value{Stamp: 1, Expires: 5})
	in.Set("deleted", Value{Stamp: 1, Expires: 5})
	in.Delete("deleted")
	for _, key := range []string{"overwritten", "deleted"} {
		in.Set(key, Value{Stamp: 3})
		v, _ := in.Get(key)
		require.Equal(t, Value{Stamp: 3}, v, key)
	}
	_, _, expires := in.NextExpiry()
	require.False(t, expires)
}
