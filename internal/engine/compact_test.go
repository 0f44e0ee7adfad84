package engine

import (
	"context"
	"io/fs"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// A closedDuringCompaction is a log whose engine is closed between Seal and CompactSealed.
type closedDuringCompaction struct {
	store.Compacter // nil: its Compact would seal again, during appends
	engine          *Engine
}

func (closedDuringCompaction) Seal() error { return nil }

func (l closedDuringCompaction) CompactSealed(context.Context) error {
	l.engine.Shutdown(errClosed)
	return fs.ErrClosed
}

func TestInterruptedCompactionReportsWhyTheEngineWasClosed(t *testing.T) {
	e := new(Engine)
	e.Init(closedDuringCompaction{engine: e}, Config{Depth: 1}, healthy{})
	require.Equal(t, errClosed, e.Compact(t.Context()))
}
