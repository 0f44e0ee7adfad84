package buckets

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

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

	const note = "Note: bucket b is not listed, because it is offline or has no leader\n"
	r := server.KV("ls", "--names", "--js-domain", "degraded")
	assert.Equal(t, "a\nc\n", r.Out)
	assert.Equal(t, note, r.Err)
	assert.Equal(t, note, server.KV("ls", "--json", "--js-domain", "degraded").Err)
	r = server.KV("ls", "--js-domain", "down") // a cluster lists an offline stream as empty
	assert.Empty(t, r.Out)
	assert.Equal(t, note, r.Err)
}
