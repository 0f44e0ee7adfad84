package dispatch

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
)

func TestOffersHaveNoLongerCommonPrefixThanTheKeys(t *testing.T) {
	var sessions []string
	for i := range 300 {
		sessions = append(sessions, fmt.Sprintf("session.%03d", i))
	}
	offers := func(prefix string, end error, keys ...string) []string {
		return keyOffers(func(yield func(string, error) bool) {
			for _, key := range keys {
				if strings.HasPrefix(key, prefix) && !yield(key, nil) {
					return
				}
			}
			if end != nil {
				yield("", end)
			}
		}, prefix)
	}
	all := slices.Concat(sessions, []string{"setup", "user.ann", "zone"})
	assert.Equal(t, slices.Concat(sessions[:200], []string{"setup", "user.ann"}), offers("", nil, all...))
	assert.Equal(t, slices.Concat(sessions[:200], []string{"setup"}), offers("s", nil, all...))
	assert.Equal(t, sessions[:200], offers("session.", context.DeadlineExceeded, all...))
	assert.Empty(t, offers("", context.DeadlineExceeded, sessions...))
	assert.Equal(t, []string{"user.ann", "user"}, offers("u", nil, "user.ann", "user;1"))
	assert.Empty(t, offers("u", nil, "user;1", "user;2"))
}
