package backend

import (
	"context"
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// WithCluster calls f with the buckets of the server as a database of natskv.OpenCluster.
func (s *Server) WithCluster(ctx context.Context, f func(*kv.DB) error, opts ...natskv.ClusterOption) error {
	opening, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	db, err := natskv.OpenCluster(opening, s.js, opts...)
	if err != nil {
		return s.explain(err)
	}
	err = f(db)
	return errors.Join(err, db.Close())
}

// Receive implements [Backend].
func (s *Server) Receive(ctx context.Context, source *kv.Bucket, progress Progress) (Bucket, error) {
	err := s.WithCluster(ctx, func(cluster *kv.DB) error {
		return natskv.Move(ctx, cluster, source, natskv.OnMoved(progress.Set))
	})
	if err != nil {
		return nil, err
	}
	moved, err := s.OpenMoved(ctx, source)
	if err != nil {
		return nil, err
	}
	return moved, nil
}

// OpenMoved opens a bucket that natskv.Move has created from source. Its [Adjustments] have the
// settings that differ.
func (s *Server) OpenMoved(ctx context.Context, source *kv.Bucket) (*Remote, error) {
	moved, err := s.Open(ctx, source.Name())
	if err != nil {
		return nil, err
	}
	moved.sideEffects = LocalSettings(source.Config()).Differences(SettingsOf(moved.StreamConfig()))
	return moved, nil
}

// Received returns the bytes of all messages that the connection has received.
func (s *Server) Received() int64 { return int64(s.conn.Stats().InBytes) }

// IsOnCluster reports whether the bucket is on a cluster, and not on a single server.
func (b *Remote) IsOnCluster() bool {
	cluster := b.stream.CachedInfo().Cluster
	return cluster != nil && cluster.Name != ""
}
