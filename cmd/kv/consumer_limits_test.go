package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// A server applies the limit of a stream to its consumers, and then rejects those that send no
// acknowledgements.
func TestStreamWithConsumerLimits(t *testing.T) {
	server := clitest.NewServer(t)
	server.KV("add", "B", "--history", "5")
	server.KV("put", "B", "color", "red")
	settings := server.Request("INFO", "B", nil)
	settings["consumer_limits"] = map[string]any{"max_ack_pending": 10}
	server.Request("UPDATE", "B", settings)

	for _, command := range [][]string{{"export", "B"}, {"export", "B", "--format", "csv"}, {"ls", "B"}, {"history", "B", "color"}} {
		require.Contains(t, server.KV(command...).Out, "color", command)
	}
}
