package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvexpvar"
)

const readyTimeout = 2 * time.Second

// monitor returns the handler of the readiness check and the metrics.
func monitor(db *kv.DB) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), readyTimeout)
		defer cancel()
		if err := db.Ping(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintln(w, kvexpvar.Var(db))
	})
	return mux
}

// serveMonitor serves the monitor until ctx is done.
func serveMonitor(ctx context.Context, db *kv.DB, address string) error {
	server := &http.Server{Addr: address, Handler: monitor(db), ReadHeaderTimeout: time.Minute}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); err != http.ErrServerClosed {
		return err
	}
	return nil
}
