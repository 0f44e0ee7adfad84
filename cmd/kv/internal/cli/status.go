package cli

import (
	"errors"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/failure"
)

// Exit statuses.
const (
	StatusDone     = 0
	StatusFailed   = 1
	StatusUsage    = 2 // the command line is invalid, and nothing was done
	StatusNotFound = 3 // there is no such key, revision, bucket, directory or backup
	StatusConflict = 4 // the key or bucket exists, or has another revision
)

// StatusOf returns the exit status of a command that has failed.
func StatusOf(err error) int {
	if _, usage := errors.AsType[failure.Usage](err); usage {
		return StatusUsage
	}
	switch {
	case failure.IsAny(err, kv.ErrKeyNotFound, kv.ErrFutureRevision, kv.ErrBucketNotFound, kv.ErrBucketDeleted, ErrNoDirectory, ErrNoBackup):
		return StatusNotFound
	case failure.IsAny(err, kv.ErrKeyExists, kv.ErrRevisionMismatch, kv.ErrBucketExists):
		return StatusConflict
	}
	return StatusFailed
}

// ErrNoDirectory means that the directory of the buckets does not exist.
var ErrNoDirectory = errors.New("there is no directory")

// ErrNoBackup means that nothing has been saved where a restore expects a backup.
var ErrNoBackup = errors.New("there is no backup yet")
