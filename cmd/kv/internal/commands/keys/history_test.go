package keys

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvjson"
)

func TestHistoryOfServerLikeDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "served")
	url, _ := clitest.Serve(t, dir)
	require.Zero(t, clitest.RunOn(t, url, "", "add", "B", "--history", "2").Status)
	require.Equal(t, "[]\n", clitest.RunOn(t, url, "", "history", "B", "--since", "1h", "--json").Out)
	for i := range 12 {
		require.Zero(t, clitest.RunOn(t, url, "", "put", "B", fmt.Sprint("job.", i*i%5), fmt.Sprint(i)).Status)
	}
	require.Zero(t, clitest.RunOn(t, url, "", "del", "B", "job.0", "-f").Status)

	list := func(r clitest.Result) (entries []kvjson.Entry) {
		require.Zero(t, r.Status, r.Err)
		require.NoError(t, json.Unmarshal([]byte(r.Out), &entries))
		return entries
	}
	all := list(clitest.RunOn(t, url, "", "history", "B", "--json"))
	require.Len(t, all, 6)
	lines := []string{"B", "B job.*", "B *", "B --since 9", "B --since 13", "B --since 99", "B --since 2999-01-01", "B --since 0001-01-02"}
	for i, e := range all {
		since := e.Created.Format(time.RFC3339Nano)
		lines = append(lines, "B --since "+since)
		require.GreaterOrEqual(t, len(list(clitest.RunOn(t, url, "", "history", "B", "--since", since, "--json"))), len(all)-i)
	}
	for _, line := range lines {
		for _, format := range []string{"", " --json"} {
			args := strings.Fields("history " + line + format)
			want, got := clitest.RunIn(t, dir, "", args...), clitest.RunOn(t, url, "", args...)
			want.Out, got.Out = clitest.WithNarrowTimes(want.Out), clitest.WithNarrowTimes(got.Out)
			// The note on a time in the future has the present time, and a second can end between the runs.
			want.Err, got.Err = clitest.Times.ReplaceAllString(want.Err, "time"), clitest.Times.ReplaceAllString(got.Err, "time")
			require.Equal(t, want, got, args)
		}
	}
}

// The mirror keeps revisions that the bucket has trimmed, and answers about half of the direct gets.
func TestHistoryBesideALongerMirror(t *testing.T) {
	t.Parallel()
	p := clitest.NewServer(t)
	p.Step("add B --history 2")
	mirror, err := p.JetStream().CreateKeyValue(t.Context(), jetstream.KeyValueConfig{
		Bucket: "M", History: 10, Mirror: &jetstream.StreamSource{Name: "B"},
	})
	require.NoError(t, err)
	for i := range 6 {
		p.Step(fmt.Sprint("put B k value", i))
		require.Eventually(t, func() bool {
			status, err := mirror.Status(t.Context())
			return err == nil && status.Values() == uint64(i+1)
		}, clitest.Patience, time.Millisecond)
	}
	for range 30 {
		assert.Equal(t, []string{"value4", "value5"}, regexp.MustCompile(`value\d`).FindAllString(p.KV("history", "B", "k").Out, -1))
	}
}
