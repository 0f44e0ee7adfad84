package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// On Windows, Rename is retried for about a second while another process has the file open.
func TestRetry(t *testing.T) {
	other := errors.New("other")
	for _, c := range []struct {
		name  string
		err   error
		fails int // how often
		want  error
		least time.Duration
	}{
		{"no error", nil, 0, nil, 0},
		{"denied for a while", fs.ErrPermission, 5, nil, 31 * time.Millisecond},
		{"open for a while", fmt.Errorf("rename: %w", errSharing), 9, nil, 511 * time.Millisecond},
		{"denied", fs.ErrPermission, 100, fs.ErrPermission, time.Second},
		{"another error", other, 100, other, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, calls := time.Now(), 0
				err := retryDenied(func() error {
					if calls++; calls > c.fails {
						return nil
					}
					return c.err
				})
				require.ErrorIs(t, err, c.want)
				took := time.Since(start)
				require.True(t, c.least <= took && took <= 2*c.least, took)
			})
		})
	}
}
