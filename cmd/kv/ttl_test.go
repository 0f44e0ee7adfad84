package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// onBothBackends runs a test with a directory and with a server.
func onBothBackends(t *testing.T, test func(t *testing.T, kv func(line string) result)) {
	t.Run("directory", func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "buckets")
		test(t, func(line string) result { return runIn(t, dir, "", words(line)...) })
	})
	t.Run("server", func(t *testing.T) {
		url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
		test(t, func(line string) result { return runOn(t, url, "", words(line)...) })
	})
}

// succeeded checks that a command has succeeded.
func succeeded(t *testing.T, r result) result {
	t.Helper()
	require.Zero(t, r.status, r.err)
	return r
}

func TestRaisedTTLIsReported(t *testing.T) {
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	kv := func(in, line string) string { return succeeded(t, runOn(t, url, in, words(line)...)).err }
	const raised = "Note: the server raises the TTL from 20s to 1h0m0s"
	kv("", "add B --history 5 --marker-ttl 1h")
	for _, line := range []string{"put B a 1", "create B b 1", "update B a 2 1", "purge B b -f", "load B", "load B --dry-run"} {
		require.Equal(t, 1, strings.Count(kv("c=1\nd=2\n", line+" --ttl 20s"), raised), line)
	}
	require.NotContains(t, kv("", "put B a 1 --ttl 2h"), "Note")

	advice := recommended(kv("", "put B a 1 --ttl 20s"))
	succeeded(t, runOn(t, url, "", advice[0]...))
	require.NotContains(t, kv("", "put B a 1 --ttl 20s"), "Note")
	require.Contains(t, kv("", "put B a 1 --ttl 1900ms"), "lowers the TTL from 1.9s to 1s")

	kv("", "add Single --marker-ttl 1h")
	require.NotContains(t, kv("", "put Single a 1 --ttl 20s"), "Note")
}

// The recommended way to import keys with TTLs into a server keeps the bucket's configuration.
func TestImportAdviceKeepsConfiguration(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "buckets")
	done(t, dir, "", "add", "B", "--history", "5", "--description", "two words", "--metadata", "a=1,b=2", "--max-value-size", "100")
	done(t, dir, "", "put", "B", "a", "1")
	done(t, dir, "", "put", "B", "a", "2", "--ttl", "1h")
	export := done(t, dir, "", "export", "B")
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	advice := recommended(runOn(t, url, export, "import").err)
	succeeded(t, runOn(t, url, "", advice[0]...))
	info := succeeded(t, runOn(t, url, export, "import", "--into", "B")).out
	require.Contains(t, info, "two words")
	require.Equal(t, "1", succeeded(t, runOn(t, url, "", "get", "B", "a", "--revision", "1", "--raw")).out)
}

// Undo and revert --at keep a value's deadline. Reverting one key is a plain put.
func TestRestoredDeadlines(t *testing.T) {
	onBothBackends(t, func(t *testing.T, kv func(string) result) {
		deadline := func() time.Time {
			var entry struct{ Expires time.Time }
			require.NoError(t, json.Unmarshal([]byte(succeeded(t, kv("get B token --at now --json")).out), &entry))
			return entry.Expires
		}
		succeeded(t, kv("add B --history 10 --marker-ttl 1s"))
		succeeded(t, kv("put B token a --ttl 24h"))
		original := deadline()
		require.NotZero(t, original)
		for _, restore := range []string{"undo B token", "revert B --at 1 -f"} {
			succeeded(t, kv("put B token b"))
			succeeded(t, kv(restore))
			require.WithinDuration(t, original, deadline(), time.Minute, restore)
		}
		succeeded(t, kv("revert B token 1 -f"))
		require.Zero(t, deadline())
	})
}

func TestRevertBeforeCreation(t *testing.T) {
	onBothBackends(t, func(t *testing.T, kv func(string) result) {
		succeeded(t, kv("add B --history 2"))
		existed := time.Now().Format(time.RFC3339Nano)
		succeeded(t, kv("put B a 1"))
		for _, flags := range []string{"", " --partial"} {
			r := kv("revert B --at yesterday -f" + flags)
			require.Equal(t, statusFailed, r.status)
			require.Contains(t, r.err, "bucket B did not exist at ")
		}

		// The bucket was empty then, and the recommended command undoes the deletion.
		r := succeeded(t, kv("revert B -f --at "+existed))
		require.Equal(t, statusNotFound, kv("get B a").status)
		succeeded(t, kv(quoted(recommended(r.err)[0]...)+" -f"))
		require.Equal(t, "1", kv("get B a --raw").out)

		r = kv("revert B --at yesterday -f --partial") // the first revision is trimmed
		require.Contains(t, r.err, "bucket B did not exist at ")
	})
}
