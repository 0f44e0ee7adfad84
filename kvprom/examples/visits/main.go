// Visits is a service that counts visits, with the two routes that an operator needs: /metrics for
// Prometheus, and /ready for a load balancer.
//
//	go run ./kvprom/examples/visits -dir visits
//	curl -X POST localhost:8080/visits/home
//	curl localhost:8080/metrics
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"net/http"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvprom"
)

func main() {
	dir := flag.String("dir", "visits", "the directory of the database")
	address := flag.String("listen", "localhost:8080", "the address to listen on")
	flag.Parse()
	if err := run(*dir, *address); err != nil {
		log.Fatal(err)
	}
}

// run serves until the process is interrupted.
func run(dir, address string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	db, err := kv.Open(dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	handler, err := newHandler(ctx, db)
	if err != nil {
		return err
	}

	server := &http.Server{Addr: address, Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.Background())
	}
}

func newHandler(ctx context.Context, db *kv.DB) (http.Handler, error) {
	visits, err := db.CreateBucket(ctx, kv.Config{Bucket: "visits"})
	if err != nil {
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /visits/{page}", func(w http.ResponseWriter, r *http.Request) {
		count, err := countVisit(r.Context(), visits, r.PathValue("page"))
		switch {
		case errors.Is(err, kv.ErrInvalidKey):
			http.Error(w, err.Error(), http.StatusBadRequest)
		case err != nil:
			http.Error(w, err.Error(), http.StatusInternalServerError)
		default:
			fmt.Fprintln(w, count)
		}
	})

	registry := prometheus.NewRegistry()
	registry.MustRegister(kvprom.NewCollector(db))
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))

	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		if err := db.Ping(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	return mux, nil
}

func countVisit(ctx context.Context, visits *kv.Bucket, page string) (count int, err error) {
	_, err = visits.Edit(ctx, page, func(old kv.Entry) (_ []byte, err error) {
		count = 0
		if len(old.Value) > 0 {
			count, err = strconv.Atoi(string(old.Value))
		}
		count++
		return []byte(strconv.Itoa(count)), err
	})
	return count, err
}
