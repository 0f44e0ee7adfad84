package main

import (
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// The test of natskv/natstest/oncluster runs this program as three processes on a cluster.

func output(t *testing.T, place string) string {
	var out strings.Builder
	require.NoError(t, run(t.Context(), options{place: place}, &out))
	return out.String()
}

func TestInMemory(t *testing.T) {
	assert.Equal(t, "sold 40 tickets; 40 of 100 seats are taken, none twice\n", output(t, ""))
}

func TestRunsInADirectoryContinue(t *testing.T) {
	dir := t.TempDir()
	assert.Equal(t, "sold 40 tickets; 40 of 100 seats are taken, none twice\n", output(t, dir))
	assert.Equal(t, "sold 40 tickets; 80 of 100 seats are taken, none twice\n", output(t, dir))
	assert.Equal(t, "sold 20 tickets; 100 of 100 seats are taken, none twice\n", output(t, dir))
}

func TestARepeatedOrderGetsOneTicket(t *testing.T) {
	h, err := openHall(t.Context(), kv.New())
	require.NoError(t, err)
	require.NoError(t, h.sell(t.Context(), "ann"))
	require.NoError(t, h.sell(t.Context(), "ann"))
	tickets, err := h.audit(t.Context())
	require.NoError(t, err)
	assert.Equal(t, 1, tickets)
}

func TestAuditFindsASeatThatIsSoldTwice(t *testing.T) {
	h, err := openHall(t.Context(), kv.New())
	require.NoError(t, err)
	require.NoError(t, h.sell(t.Context(), "ann"))
	_, err = h.bucket.PutString(t.Context(), "ticket.bob", "seat-001")
	require.NoError(t, err)
	_, err = h.audit(t.Context())
	assert.EqualError(t, err, "seat-001 occurs 2 times")
}

func TestMonitor(t *testing.T) {
	db := kv.New()
	_, err := openHall(t.Context(), db)
	require.NoError(t, err)
	handler := monitor(db).ServeHTTP
	assert.HTTPSuccess(t, handler, "GET", "/ready", nil)
	assert.HTTPBodyContains(t, handler, "GET", "/metrics", nil, `{"hall":{"keys":101,`)
	require.NoError(t, db.Close())
	assert.HTTPStatusCode(t, handler, "GET", "/ready", nil, http.StatusServiceUnavailable)
}
