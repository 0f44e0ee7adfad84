package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Import creates a bucket from an export, under its exported name if name is empty, and returns the
// name of the bucket.
func (r *remote) Import(ctx context.Context, name string, export io.Reader) (string, error) {
	return "", fmt.Errorf("kv: Import on a cluster: %w: import into kv.New(), and use natskv.Copy", errors.ErrUnsupported)
}
