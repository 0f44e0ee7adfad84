package buckets

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

func TestListNamesUnavailableBuckets(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t)
	_, err := server.Conn.Subscribe("$JS.*.API.STREAM.LIST", func(m *nats.Msg) {
		page := `{"total": 4, "limit": 2, "streams": [{"config": {"name": "KV_a"}}], "missing": ["KV_b"]}`
		switch {
		case strings.Contains(m.Subject, "down"):
			page = `{"total": 1, "limit": 2, "streams": [{"config": {"name": "KV_b"}}], "missing": ["KV_b"]}`
		case bytes.Contains(m.Data, []byte("2")): // the offset
			page = `{"total": 4, "limit": 2, "streams": [{"config": {"name": "KV_c"}}], "missing": ["ORDERS"]}`
		}
		assert.NoError(t, m.Respond([]byte(page)))
	})
	require.NoError(t, err)
	require.NoError(t, server.Conn.Flush())

	list := func(flags ...string) string {
		r := server.Try(append([]string{"ls"}, flags...)...)
		assert.Equal(t, cli.StatusFailed, r.Status, flags)
		assert.Equal(t, "Error: bucket b is not listed, because it is offline or has no leader\n", r.Err)
		return r.Out
	}
	assert.Equal(t, "a\nc\n", list("--names", "--js-domain", "degraded"))
	assert.Contains(t, list("--json", "--js-domain", "degraded"), `"bucket": "c"`)
	assert.Empty(t, list("--js-domain", "down")) // a cluster lists an offline stream as empty
}
