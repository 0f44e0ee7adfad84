package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvjson"
)

func TestHistoryOfServerLikeDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "served")
	url, _ := serve(t, dir)
	require.Zero(t, runOn(t, url, "", "add", "B", "--history", "2").status)
	require.Equal(t, "[]\n", runOn(t, url, "", "history", "B", "--since", "1h", "--json").out)
	for i := range 12 {
		require.Zero(t, runOn(t, url, "", "put", "B", fmt.Sprint("job.", i*i%5), fmt.Sprint(i)).status)
	}
	require.Zero(t, runOn(t, url, "", "del", "B", "job.0", "-f").status)

	list := func(r result) (entries []kvjson.Entry) {
		require.Zero(t, r.status, r.err)
		require.NoError(t, json.Unmarshal([]byte(r.out), &entries))
		return entries
	}
	all := list(runOn(t, url, "", "history", "B", "--json"))
	require.Len(t, all, 6)
	lines := []string{"B", "B job.*", "B *", "B --since 9", "B --since 13", "B --since 99", "B --since 2999-01-01", "B --since 0001-01-02"}
	for i, e := range all {
		since := e.Created.Format(time.RFC3339Nano)
		lines = append(lines, "B --since "+since)
		require.GreaterOrEqual(t, len(list(runOn(t, url, "", "history", "B", "--since", since, "--json"))), len(all)-i)
	}
	for _, line := range lines {
		for _, format := range []string{"", " --json"} {
			args := strings.Fields("history " + line + format)
			want, got := runIn(t, dir, "", args...), runOn(t, url, "", args...)
			want.out, got.out = withNarrowTimes(want.out), withNarrowTimes(got.out) // a second can end in between
			require.Equal(t, want, got, args)
		}
	}
}
