package keys

import (
	"bufio"
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Wherever the service's write falls, an undo takes back one change or none.
func TestUndoBesideAWrite(t *testing.T) {
	t.Parallel()
	for n := range int64(6) {
		s := clitest.StartService(t, kv.SyncNever())
		s.PutAll(t, "1", "2")
		ctx := &interleaving{Context: t.Context(), f: func() { s.PutAll(t, "3") }}
		ctx.left.Store(n + 1)
		env := cli.NewEnv(ctx, nil, &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: io.Discard})
		env.Bucket = "B"
		err := backend.Opening{Dir: s.Dir}.Write(t.Context(), func(p backend.Files) error {
			b, err := p.Bucket(t.Context(), "B")
			require.NoError(t, err)
			return undoKey(env, p, b, "a")
		})
		got := strings.Join(s.Values(t), " ")
		if err != nil {
			require.ErrorIs(t, err, kv.ErrRevisionMismatch)
			require.Equal(t, "1 2 3", got)
			continue
		}
		require.Contains(t, []string{"1 2 3 2", "1 2 1 3", "1 2 1"}, got)
	}
}

func TestUndoDeletesKeyThatAPutHasCreated(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", " --history 3", " --history 3 --transactions"} {
		p := clitest.NewServer(t)
		p.Step("add B" + flags)
		counted, writes := p.Counting("PUB $KV.B.")
		for range 4 {
			counted.Step("put B old value")
			assert.LessOrEqual(t, writes.Swap(0), int64(2), flags)
		}
		counted.Step("put B typo value")
		counted.KV("load", "B", clitest.TempFile(t, "rows.env", "old=other\nloaded=value\n"))
		assert.EqualValues(t, 3, writes.Load(), flags)
		p.Step("undo B typo")
		p.Step("!get B typo")
		if flags == "" { // without a history, a load sends no proof
			assert.Contains(t, p.Step("!undo B loaded"), "kv del B loaded")
			assert.Contains(t, p.Step("!revert B --at 5 -f"), "kv del B '<key>'")
			continue
		}
		p.Step("undo B loaded")
		p.Step("!get B loaded")
	}
}

// An interleaving is a context that calls a function when it is checked for the nth time.
type interleaving struct {
	context.Context
	left atomic.Int64
	f    func()
}

func (c *interleaving) Err() error {
	if c.left.Add(-1) == 0 {
		c.f()
	}
	return c.Context.Err()
}
