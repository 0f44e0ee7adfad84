package main

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/natskv"
)

// This file has "kv import --from-dir" and "kv export --to-dir", which move a bucket between a
// directory and a server with natskv.Move.

// withMoveEnds connects to the server, opens a directory, and calls f with both.
func (a *app) withMoveEnds(flag, dir string, how access, f func(*backend.Server, *kv.DB) error) error {
	if !a.onServer() {
		return usagef("%s needs a server: add --server or --context", flag)
	}
	server, err := a.dial()
	if err != nil {
		return err
	}
	a.atEnd(server.Close)
	if how == creating { // a mistyped bucket must not create a directory
		if _, err := server.Bucket(a.ctx, a.bucket); err != nil {
			return a.missingBucket(server, err)
		}
	}
	dir, err = expandDir(dir)
	if err != nil {
		return err
	}
	if how == reading && !exists(dir) {
		return fmt.Errorf("%s: %s does not exist", flag, dir)
	}
	return a.withDBIn(dir, how, func(db *kv.DB) error { return f(server, db) })
}

// moveToServer creates the bucket of the command on the server, from a directory. With 0 replicas
// the default applies.
func (a *app) moveToServer(dir string, replicas int) error {
	var opts []natskv.ClusterOption
	if replicas > 0 {
		opts = append(opts, natskv.ClusterReplicas(replicas))
	}
	return a.withMoveEnds("--from-dir", dir, reading, func(server *backend.Server, local *kv.DB) error {
		source, err := local.Bucket(a.ctx, a.bucket)
		if err != nil {
			return fmt.Errorf("%w in %s", err, dir)
		}
		err = server.WithCluster(a.ctx, func(cluster *kv.DB) error { return a.move(cluster, source) }, opts...)
		if err != nil {
			return err
		}
		moved, err := server.Bucket(a.ctx, a.bucket)
		if err != nil {
			return err
		}
		settings := backend.SettingsOf(moved.(*backend.Remote).StreamConfig())
		noteDifferences(a.ui, "the move changes", streamSettings(source.Config()).Differences(settings))
		return a.showInfo(moved)
	})
}

// moveToDirectory creates the bucket of the command in a directory, from the server.
func (a *app) moveToDirectory(dir string) error {
	return a.withMoveEnds("--to-dir", dir, creating, func(server *backend.Server, local *kv.DB) error {
		if _, err := local.Bucket(a.ctx, a.bucket); err == nil { // before the download
			return fmt.Errorf("%w in %s", &kv.BucketError{Op: "move bucket", Bucket: a.bucket, Err: kv.ErrBucketExists}, dir)
		}
		remote, err := server.Bucket(a.ctx, a.bucket)
		if err != nil {
			return err
		}
		settings, err := remote.(*backend.Remote).Settings(a.ctx)
		if err != nil {
			return err
		}
		err = server.WithCluster(a.ctx, func(cluster *kv.DB) error {
			source, err := a.download(server, remote, cluster)
			if err != nil {
				return err
			}
			return a.move(local, source)
		}, a.temporaryCache()...)
		if err != nil {
			return err
		}
		moved, err := local.Bucket(a.ctx, a.bucket)
		if err != nil {
			return err
		}
		noteDifferences(a.ui, "the move changes", settings.Decoded().Differences(streamSettings(moved.Config())))
		return a.showInfoAt(backend.Local{Bucket: moved}, dir)
	})
}

// temporaryCache returns the options that keep the values of a download in temporary files.
func (a *app) temporaryCache() []natskv.ClusterOption {
	dir, err := os.MkdirTemp("", "kv-move-*")
	if err != nil {
		a.ui.Remarkf("Note: the bucket is held in memory, because there is no temporary directory: %v", err)
		return nil
	}
	a.atEnd(func() error { return os.RemoveAll(dir) })
	return []natskv.ClusterOption{natskv.ClusterCache(dir)}
}

// download opens the bucket of the command in cluster, which copies it, with a progress bar.
func (a *app) download(server *backend.Server, remote backend.Bucket, cluster *kv.DB) (*kv.Bucket, error) {
	const interval = 100 * time.Millisecond
	status, err := remote.Status(a.ctx)
	if err != nil {
		return nil, err
	}
	bar := a.ui.Progress("download", status.Bytes)
	done := make(chan struct{})
	var drawing sync.WaitGroup
	defer drawing.Wait()
	defer close(done)
	drawing.Go(func() {
		for {
			select {
			case <-done:
				return
			case <-time.After(interval):
				bar.Set(min(server.Received(), status.Bytes), status.Bytes)
			}
		}
	})
	return cluster.Bucket(a.ctx, a.bucket)
}

// move is natskv.Move with a progress bar.
func (a *app) move(target *kv.DB, source *kv.Bucket) error {
	return natskv.Move(a.ctx, target, source, natskv.OnMoved(a.ui.Progress("move", 0).Set))
}
