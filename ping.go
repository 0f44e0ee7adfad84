package kv

import (
	"context"
	"errors"

	"github.com/revkv/kv/internal/diskcheck"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// Ping reports whether the database is ready for use, as a readiness check needs. It writes nothing,
// and returns when ctx is done at the latest. It fails in these cases:
//
//   - The database is closed: [ErrClosed].
//   - Its disk has failed ([ErrReadOnly]), or its directory is lost ([ErrDirectoryLost]). A
//     database from [OpenReadOnly] is ready, and so is one from [Open] whose disk is only full.
//   - On a cluster, the connection is interrupted, an open bucket has no reachable leader, or its
//     cache cannot advance, for example because the disk is full.
//
// On a cluster, Ping makes one request for each open bucket. It waits for a leader until ctx is
// done, or for five seconds if ctx has no deadline.
func (db *DB) Ping(ctx context.Context) error {
	if err := checkContext(ctx); err != nil {
		return err
	}
	err := db.checkDisk(ctx)
	if db.isClosed() { // afterwards, because a closed directory looks lost
		return ErrClosed
	}
	if r, ok := db.remote.(seam.Monitored); ok && err == nil {
		return r.Ping(ctx)
	}
	return err
}

// checkDisk returns an error if the store has failed.
func (db *DB) checkDisk(ctx context.Context) error {
	if err := db.readOnly(); err != nil && !errors.Is(err, errOpenedReadOnly) {
		return err
	}
	err := diskcheck.Run(ctx, db.backend)
	switch {
	case err == nil, err == ctx.Err():
		return err
	case errors.Is(err, store.ErrFailed):
		return db.endWrites(err)
	}
	return storeError("ping", err)
}

func (db *DB) isClosed() bool {
	db.mu.RLock()
	defer db.mu.RUnlock()
	return db.closed
}
