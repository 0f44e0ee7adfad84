package natskvtest_test

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv/natskvtest"
)

const panicVariable = "REVKV_TEST_PANIC"

func TestPanickingTestLogsItsTimeline(t *testing.T) {
	panicIn := func(t *testing.T, b *kv.Bucket) {
		_, _ = b.PutString(t.Context(), "a", "1")
		_, _ = b.Edit(t.Context(), "a", func(kv.Entry) ([]byte, error) { panic("on purpose") })
	}
	onCluster := func(t *testing.T) { panicIn(t, shopOf(t)) }
	tests := map[string]func(*testing.T){
		"kvtest":  func(t *testing.T) { panicIn(t, kvtest.NewBucket(t, kv.Config{})) },
		"cluster": onCluster,
		"bubble":  func(t *testing.T) { synctest.Test(t, onCluster) },
	}
	if test := tests[os.Getenv(panicVariable)]; test != nil {
		test(t)
		return
	}
	for name := range tests {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = append(os.Environ(), panicVariable+"="+name)
		output, _ := child.CombinedOutput()
		for _, text := range []string{"panic: on purpose", "put a=1: revision 1", "keeps 1 revisions"} {
			require.Equal(t, 1, strings.Count(string(output), text), "%q in %s:\n%s", text, name, output)
		}
	}
}

// A bare test has only the methods that a fake needs to start and stop.
type bare struct {
	testing.TB // nil
	cleanups   []func()
}

func (b *bare) Helper()          {}
func (b *bare) Cleanup(f func()) { b.cleanups = append(b.cleanups, f) }

func (b *bare) finish() {
	for _, cleanup := range slices.Backward(b.cleanups) {
		cleanup()
	}
}

type bareFailure struct{ bare }

func (*bareFailure) Failed() bool { return true }

func TestTBMayEmbedNil(t *testing.T) {
	for _, test := range []interface {
		testing.TB
		finish()
	}{new(bare), new(bareFailure)} {
		js := natskvtest.JetStream(test)
		_, err := create(t, js, jobs).Put(t.Context(), "a", nil)
		require.NoError(t, err)
		require.NotPanics(t, test.finish)
		require.True(t, js.Conn().IsClosed())
	}
}
