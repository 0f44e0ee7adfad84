package subject

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAllShortKeys(t *testing.T) {
	valid := regexp.MustCompile(`^[-/_=a-zA-Z0-9]+(\.[-/_=a-zA-Z0-9]+)*$`)
	keys := []string{""}
	for i := 0; len(keys[i]) < 5; i++ {
		for _, c := range "a=. " {
			keys = append(keys, keys[i]+string(c))
		}
	}
	for c := range 256 {
		keys = append(keys, string([]byte{byte(c)}))
	}
	for _, key := range keys {
		require.Equal(t, valid.MatchString(key), CheckKey(key) == "", "%q", key)
	}
}
