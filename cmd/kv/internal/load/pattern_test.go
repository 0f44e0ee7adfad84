package load

import (
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPatternsCompile(t *testing.T) {
	require.NotEmpty(t, expressions)
	for _, expression := range expressions {
		_, err := regexp.Compile(expression)
		require.NoError(t, err)
	}
}

func BenchmarkPatterns(b *testing.B) {
	for b.Loop() {
		for _, expression := range expressions {
			regexp.MustCompile(expression)
		}
	}
}
