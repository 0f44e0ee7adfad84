package kvhttp_test

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvhttp"
)

// BenchmarkGet reads a value of 1 MB over TCP.
func BenchmarkGet(b *testing.B) {
	bucket, err := kv.New().CreateBucket(b.Context(), kv.Config{Bucket: "b"})
	require.NoError(b, err)
	value := strings.Repeat("some text ", 100_000)
	_, err = bucket.PutString(b.Context(), "k", value)
	require.NoError(b, err)
	server := httptest.NewServer(&kvhttp.Handler{Bucket: bucket})
	defer server.Close()
	for b.Loop() {
		response, err := server.Client().Get(server.URL + "/k")
		require.NoError(b, err)
		n, err := io.Copy(io.Discard, response.Body)
		require.NoError(b, err)
		require.EqualValues(b, len(value), n)
		require.NoError(b, response.Body.Close())
	}
}
