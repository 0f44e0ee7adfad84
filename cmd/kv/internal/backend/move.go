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

// Received returns the bytes of all messages that the connection has received.
func (s *Server) Received() int64 { return int64(s.conn.Stats().InBytes) }

// IsOnCluster reports whether the bucket is on a cluster, and not on a single server.
func (b *Remote) IsOnCluster() bool {
	cluster := b.stream.CachedInfo().Cluster
	return cluster != nil && cluster.Name != ""
}
