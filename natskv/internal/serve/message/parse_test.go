package message_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
)

// parsed returns the message of a key and header lines, as in "k|Nats-TTL: 5". Its body is "v".
func parsed(text string) *message.Message {
	key, lines, hasHeaders := strings.Cut(text, "|")
	m := &message.Message{Key: key, Value: []byte("v")}
	var header []byte
	if hasHeaders {
		header = message.WholeHeader([]byte(strings.ReplaceAll(lines, "|", "\r\n") + "\r\n"))
	}
	m.Parse(broker.ParseHeaders(header))
	return m
}

// Headers with a meaning become fields of the write, and the others are stored.
func TestParse(t *testing.T) {
	type headers = map[string][]string
	body := []string{"dg=="}
	for text, want := range map[string]message.Write{
		"k":                     {Operation: kv.Put},
		"k|A: 1|A: 2":           {Operation: kv.Put, Headers: headers{"A": {"1", "2"}}},
		"k|Nats-Msg-Id: 7":      {Operation: kv.Put, Headers: headers{"Nats-Msg-Id": {"7"}}},
		"k|Nats-TTL: 5":         {Operation: kv.Put, TTL: 5 * time.Second},
		"k|Nats-TTL: 1m":        {Operation: kv.Put, TTL: time.Minute},
		"k|Nats-TTL:":           {Operation: kv.Put, Headers: headers{"Nats-TTL": {""}}},
		"k|KV-Operation: OTHER": {Operation: kv.Put, Headers: headers{"KV-Operation": {"OTHER"}}},
		"k|KV-Operation: DEL":   {Operation: kv.Delete, Headers: headers{"Revkv-Body": body}},

		"k|KV-Operation: PURGE|Nats-Rollup: sub":   {Operation: kv.Purge, Headers: headers{"Revkv-Body": body}},
		"k|Nats-Marker-Reason: MaxAge":             {Operation: kv.Purge, Headers: headers{"Revkv-Body": body}},
		"k|Nats-Expected-Last-Subject-Sequence: 3": {Operation: kv.Put, Conditional: true, Revision: 3},
	} {
		want.Key = "k"
		want.Value = []byte("v")
		assert.Equal(t, want, parsed(text).Write, text)
	}
}

// A header whose meaning the bucket would ignore is rejected by name.
func TestCheck(t *testing.T) {
	b := kvtest.NewBucket(t, kv.Config{History: 2, TTL: time.Hour, LimitMarkerTTL: time.Second})
	cfg := b.Config()
	require.NoError(t, parsed("k|Nats-TTL: 5|A: 1").Check(t.Context(), b, &cfg))
	for text, want := range map[string]string{
		"k|Nats-TTL: soon":               "invalid per-message TTL",
		"k|Nats-TTL: 900ms":              "invalid per-message TTL",
		"k|Nats-TTL: never":              `Nats-TTL is "never"`,
		"k|Nats-Incr: 1":                 "counters is disabled",
		"k|Revkv-Body: x":                "reserved",
		"k|Nats-Expected-Weather: sunny": `"Nats-Expected-Weather" is not supported`,
		"k|Nats-Expected-Stream: other":  "expected stream does not match",
		"k|KV-Operation: PURGE":          "a purge without Nats-Rollup",

		"k|Nats-Expected-Last-Subject-Sequence-Subject: x": "missing sequence",
	} {
		assert.ErrorContains(t, parsed(text).Check(t.Context(), b, &cfg), want, text)
	}
}
