package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestListNamesUnavailableBuckets(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	_, err := server.conn.Subscribe("$JS.*.API.STREAM.LIST", func(m *nats.Msg) {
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
	require.NoError(t, server.conn.Flush())

	const note = "Note: bucket b is not listed, because it is offline or has no leader\n"
	r := server.kv("ls", "--names", "--js-domain", "degraded")
	assert.Equal(t, "a\nc\n", r.out)
	assert.Equal(t, note, r.err)
	assert.Equal(t, note, server.kv("ls", "--json", "--js-domain", "degraded").err)
	r = server.kv("ls", "--js-domain", "down") // a cluster lists an offline stream as empty
	assert.Empty(t, r.out)
	assert.Equal(t, note, r.err)
}
