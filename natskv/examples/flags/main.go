// Flags is a complete small service: feature flags with a history, a readiness check, metrics,
// continuous backups, and access for operators while it runs. It checks the values of its gradual
// rollouts, survives a bad one, and records the author of each write: see feature.go.
//
//	go run ./natskv/examples/flags -dir data -backups backups
//	curl -X PUT localhost:8080/flags/checkout -d on
//	curl -X PUT localhost:8080/flags/feature.search -d '{"rollout": 75}'
//	curl localhost:8080/enabled/search/ann
//	curl localhost:8080/ready localhost:8080/metrics
//	kv revert flags --dir data --at 10m
//	kv revert flags --dir data --at 10m --from backups
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/typed"
)

func main() {
	dir := flag.String("dir", "data", "the directory of the database")
	backups := flag.String("backups", "backups", "the directory of the backups, preferably on another disk")
	address := flag.String("listen", "localhost:8080", "the address to listen on")
	flag.Parse()
	l, err := net.Listen("tcp", *address)
	if err != nil {
		log.Fatal(err)
	}
	if err := run(context.Background(), *dir, *backups, l); err != nil {
		log.Fatal(err)
	}
}

// run serves until ctx is done, or the process is asked to stop.
func run(ctx context.Context, dir, backups string, l net.Listener) (err error) {
	db, err := kv.Open(dir, kv.LockTimeout(10*time.Second), kv.Logger(slog.Default()))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()

	// Open cannot be cancelled, so signals keep their default effect until it has returned.
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()

	flags, err := db.EnsureBucket(ctx, kv.Config{Bucket: "flags", History: 10})
	if err != nil {
		return err
	}

	backup, err := kvbackup.Start(db, backups, kvbackup.Options{Keep: 24 * time.Hour})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, backup.Close()) }()

	shared, err := natskv.ShareWith(db, natskv.ShareOptions{BeforeWrite: admitOperator}) // for kv and kv ui
	if err != nil {
		return err
	}
	defer shared.Close()

	features := typed.With(flags, featureCodec).Map(featurePrefix + ">")
	mux := http.NewServeMux()
	mux.Handle("GET /enabled/{feature}/{user}", enabled(features))
	mux.Handle("GET /ready", ready(db))
	mux.Handle("GET /metrics", metrics(db, backup, features))
	return serve(ctx, l, withFlags(flags, mux))
}

// withFlags serves the bucket ahead of mux, which would redirect a write of the key a//b to a/b.
func withFlags(flags *kv.Bucket, mux *http.ServeMux) http.HandlerFunc {
	handler := http.StripPrefix("/flags", &kvhttp.Handler{Bucket: flags, BeforeWrite: admitRequest})
	mux.Handle("/flags/", handler) // redirects /flags
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/flags/") {
			handler.ServeHTTP(w, r)
			return
		}
		mux.ServeHTTP(w, r)
	}
}

// ready tells a load balancer whether the database works.
func ready(db *kv.DB) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), 2*time.Second)
		defer cancel()
		if err := db.Ping(ctx); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
}

// A report is the response of /metrics. For Prometheus, module kvprom has a collector.
type report struct {
	Database    kv.Metrics `json:"database"`
	BackedUp    time.Time  `json:"backed_up"` // the backups contain every earlier write
	BackupError string     `json:"backup_error,omitempty"`
	FlagError   string     `json:"flag_error,omitempty"` // a value is bad, so an earlier one is in use
}

func metrics(db *kv.DB, backup *kvbackup.Backup, features *typed.Map[Feature]) http.HandlerFunc {
	return func(w http.ResponseWriter, request *http.Request) {
		backedUp, err := backup.Status()
		r := report{Database: db.Metrics(), BackedUp: backedUp}
		if err != nil {
			r.BackupError = err.Error()
		}
		if _, err := features.All(request.Context()); err != nil {
			r.FlagError = err.Error()
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(r) // fails only if the client has disconnected
	}
}

// serve serves until ctx is done, and then gives the requests in progress a few seconds.
func serve(ctx context.Context, l net.Listener, handler http.Handler) error {
	const gracePeriod = 5 * time.Second
	server := &http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), gracePeriod)
	defer cancel()
	_ = server.Shutdown(grace) // Close cuts the remaining requests, such as event streams
	return server.Close()
}
