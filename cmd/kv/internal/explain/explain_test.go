package explain

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
)

// After an interruption it is known what was written.
func TestInterrupted(t *testing.T) {
	env := cli.NewEnv(t.Context(), nil, nil)
	require.Equal(t, "interrupted", Error(env, fmt.Errorf("load: %w", context.Canceled)))
	require.Equal(t, "interrupted\nWritten before: 3 keys", Error(env, fmt.Errorf("load: %w%s3 keys", context.Canceled, failure.WrittenBefore)))
}
