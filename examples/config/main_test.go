package main

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// The service can miss revisions, but it always reports the same settings for a revision, and the
// newest ones last.
func TestRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		require.NoError(t, run(&out))
		lines := strings.SplitAfter(out.String(), "\n")
		require.Equal(t, "revision 8: workers 5, stop true\n", lines[len(lines)-2])
		for _, line := range lines {
			require.Contains(t, `revision 1: workers 1, stop false
revision 2: workers 2, stop false
revision 3: workers 3, stop false
revision 4: workers 4, stop false
revision 5: workers 5, stop false
revision 6: workers 0, stop false
revision 7: workers 5, stop false
revision 8: workers 5, stop true
`, line)
		}
	})
}

func TestServiceKeepsItsSettingsUntilTheCorrection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		b, err := kv.New().CreateBucket(ctx, kv.Config{Bucket: "config", History: 10})
		require.NoError(t, err)
		var out strings.Builder
		service := make(chan error, 1)
		go func() { service <- serve(ctx, &out, typed.New[settings](b)) }()
		for _, op := range []kv.Op{
			kv.PutOp(key, []byte(`{"Workers": 4}`)),
			kv.PutOp(key, []byte(`{"Workers": 8x}`)),
			kv.DeleteOp(key),
			kv.PutOp(key, []byte(`{"Workers": 8, "Stop": true}`)),
		} {
			synctest.Wait()
			_, err := b.Apply(ctx, op)
			require.NoError(t, err)
		}
		require.NoError(t, <-service)
		require.Regexp(t, `^revision 1: workers 4, stop false
keeping the last settings: .*revision 2.*
keeping the last settings: revision 3 deletes the key
revision 4: workers 8, stop true
$`, out.String())
	})
}
