package manual

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

func TestHealthCheck(t *testing.T) {
	everywhere(t, func(t *testing.T, db *kv.DB) {
		bucket(t, db, kv.Config{})
		mux := http.NewServeMux()
		mux.HandleFunc("GET /ready", func(w http.ResponseWriter, r *http.Request) {
			ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
			defer cancel()
			if err := db.Ping(ctx); err != nil {
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			}
		})
		assert.HTTPStatusCode(t, mux.ServeHTTP, "GET", "/ready", nil, http.StatusOK)
		require.NoError(t, db.Close())
		assert.HTTPStatusCode(t, mux.ServeHTTP, "GET", "/ready", nil, http.StatusServiceUnavailable)
	})
}
