package load

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStringThatIsCutOffStaysAString(t *testing.T) {
	for _, sample := range []string{`{"a":"\"b\" // c,}`, `{"a":"b // c\`} {
		require.Equal(t, sample, string(standardize([]byte(sample), false)))
	}
}
