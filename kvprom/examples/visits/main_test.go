package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// startService returns the database of a service that has counted three visits, and its address.
func startService(t *testing.T) (*kv.DB, string) {
	db, err := kv.Open(t.TempDir())
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	handler, err := newHandler(t.Context(), db)
	require.NoError(t, err)
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	for _, want := range []string{"1\n", "2\n", "3\n"} {
		_, count := call(t, "POST", server.URL+"/visits/home")
		require.Equal(t, want, count)
	}
	return db, server.URL
}

func call(t *testing.T, method, url string) (status int, body string) {
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	require.NoError(t, err)
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	require.NoError(t, err)
	return response.StatusCode, string(text)
}

func TestRoutes(t *testing.T) {
	db, url := startService(t)
	status, _ := call(t, "POST", url+"/visits/a*")
	require.Equal(t, http.StatusBadRequest, status)
	_, metrics := call(t, "GET", url+"/metrics")
	require.Contains(t, metrics, `revkv_bucket_commits_total{bucket="visits"} 3`)

	status, _ = call(t, "GET", url+"/ready")
	require.Equal(t, http.StatusOK, status)
	require.NoError(t, db.Close())
	status, _ = call(t, "GET", url+"/ready")
	require.Equal(t, http.StatusServiceUnavailable, status)
}
