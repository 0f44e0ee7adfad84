// Package diskcheck gives package database the health check of the file store, which is not part of
// that package's API.
package diskcheck

import (
	"context"

	"github.com/revkv/kv/store"
)

// Run returns an error if a backend is a file store whose disk has failed, or whose directory is
// lost. It writes nothing. Package filestore sets it when it is initialized.
var Run func(ctx context.Context, backend store.Backend) error

// RunWriter returns an error if a backend is a file store that is open for writing, and its disk
// accepts no writes or the files of a bucket are missing. Such an error need not last. Package
// filestore sets it too.
var RunWriter func(ctx context.Context, backend store.Backend) error

// RunLive returns an error if the directory of a *filestore.Live is lost or unreadable. Package
// filestore sets it too.
var RunLive func(live any) error
