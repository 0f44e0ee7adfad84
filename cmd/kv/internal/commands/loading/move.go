package loading

import (
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/settings"
	"github.com/revkv/kv/natskv"
)

// This file has "kv import --from-dir" and "kv export --to-dir", which move a bucket between a
// directory and a server with natskv.Move.

// withMoveEnds connects to the server, opens a directory, and calls f with both.
func withMoveEnds(env *cli.Env, flag, dir string, how cli.Access, f func(*backend.Server, *kv.DB) error) error {
	if !env.OnServer() {
		return failure.Usagef("%s needs a server: add --server or --context", flag)
	}
	server, err := env.Dial()
	if err != nil {
		return err
	}
	env.AtEnd(server.Close)
	if how == cli.Creating { // a mistyped bucket must not create a directory
		if _, err := server.Bucket(env.Ctx, env.Bucket); err != nil {
			return env.MissingBucket(server, err)
		}
	}
	dir, err = paths.Expand(dir)
	if err != nil {
		return err
	}
	if how == cli.Reading && !paths.Exists(dir) {
		return fmt.Errorf("%s: %s does not exist", flag, dir)
	}
	return env.WithDBIn(dir, how, func(db *kv.DB) error { return f(server, db) })
}

// moveToServer creates the bucket of the command on the server, from a directory. With 0 replicas
// the default applies.
func moveToServer(env *cli.Env, dir string, replicas int) error {
	var opts []natskv.ClusterOption
	if replicas > 0 {
		opts = append(opts, natskv.ClusterReplicas(replicas))
	}
	return withMoveEnds(env, "--from-dir", dir, cli.Reading, func(server *backend.Server, local *kv.DB) error {
		source, err := local.Bucket(env.Ctx, env.Bucket)
		if err != nil {
			return fmt.Errorf("%w in %s", err, dir)
		}
		err = server.WithCluster(env.Ctx, func(cluster *kv.DB) error { return move(env, cluster, source) }, opts...)
		if err != nil {
			return err
		}
		moved, err := server.Bucket(env.Ctx, env.Bucket)
		if err != nil {
			return err
		}
		onServer := backend.SettingsOf(moved.(*backend.Remote).StreamConfig())
		settings.NoteDifferences(env.UI, "the move changes", settings.Of(source.Config()).Differences(onServer))
		return bucketinfo.Show(env, moved)
	})
}

// moveToDirectory creates the bucket of the command in a directory, from the server.
func moveToDirectory(env *cli.Env, dir string) error {
	return withMoveEnds(env, "--to-dir", dir, cli.Creating, func(server *backend.Server, local *kv.DB) error {
		if _, err := local.Bucket(env.Ctx, env.Bucket); err == nil { // before the download
			return fmt.Errorf("%w in %s", &kv.BucketError{Op: "move bucket", Bucket: env.Bucket, Err: kv.ErrBucketExists}, dir)
		}
		remote, err := server.Bucket(env.Ctx, env.Bucket)
		if err != nil {
			return err
		}
		onServer, err := remote.(*backend.Remote).Settings(env.Ctx)
		if err != nil {
			return err
		}
		err = server.WithCluster(env.Ctx, func(cluster *kv.DB) error {
			source, err := download(env, server, remote, cluster)
			if err != nil {
				return err
			}
			return move(env, local, source)
		}, temporaryCache(env)...)
		if err != nil {
			return err
		}
		moved, err := local.Bucket(env.Ctx, env.Bucket)
		if err != nil {
			return err
		}
		settings.NoteDifferences(env.UI, "the move changes", onServer.Decoded().Differences(settings.Of(moved.Config())))
		return bucketinfo.ShowAt(env, backend.Local{Bucket: moved}, dir)
	})
}

// temporaryCache returns the options that keep the values of a download in temporary files.
func temporaryCache(env *cli.Env) []natskv.ClusterOption {
	dir, err := os.MkdirTemp("", "kv-move-*")
	if err != nil {
		env.UI.Remarkf("Note: the bucket is held in memory, because there is no temporary directory: %v%s", err, paths.TemporaryAdvice(err))
		return nil
	}
	env.AtEnd(func() error { return os.RemoveAll(dir) })
	return []natskv.ClusterOption{natskv.ClusterCache(dir)}
}

// download opens the bucket of the command in cluster, which copies it, with a progress bar.
func download(env *cli.Env, server *backend.Server, remote backend.Bucket, cluster *kv.DB) (*kv.Bucket, error) {
	const interval = 100 * time.Millisecond
	status, err := remote.Status(env.Ctx)
	if err != nil {
		return nil, err
	}
	bar := env.UI.Progress("download", status.Bytes)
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
	return cluster.Bucket(env.Ctx, env.Bucket)
}

// move is natskv.Move with a progress bar.
func move(env *cli.Env, target *kv.DB, source *kv.Bucket) error {
	return natskv.Move(env.Ctx, target, source, natskv.OnMoved(env.UI.Progress("move", 0).Set))
}
