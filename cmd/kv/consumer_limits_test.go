package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

// A server applies the limit of a stream to its consumers, and then rejects those that send no
// acknowledgements.
func TestStreamWithConsumerLimits(t *testing.T) {
	server := newServer(t)
	server.kv("add", "B", "--history", "5")
	server.kv("put", "B", "color", "red")
	settings := server.request("INFO", "B", nil)
	settings["consumer_limits"] = map[string]any{"max_ack_pending": 10}
	server.request("UPDATE", "B", settings)

	for _, command := range [][]string{{"export", "B"}, {"export", "B", "--format", "csv"}, {"ls", "B"}, {"history", "B", "color"}} {
		require.Contains(t, server.kv(command...).out, "color", command)
	}
}
