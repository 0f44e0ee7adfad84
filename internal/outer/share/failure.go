package share

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/revkv/kv"
)

// sentinels are the errors that keep their identity between processes, by their name in the protocol.
var sentinels = map[string]error{
	"BucketDeleted":     kv.ErrBucketDeleted,
	"BucketExists":      kv.ErrBucketExists,
	"BucketFull":        kv.ErrBucketFull,
	"BucketNotFound":    kv.ErrBucketNotFound,
	"Canceled":          context.Canceled,
	"Closed":            kv.ErrClosed,
	"Conflict":          kv.ErrConflict,
	"Corrupt":           kv.ErrCorrupt,
	"DirectoryLost":     kv.ErrDirectoryLost,
	"HistoryTooLarge":   kv.ErrHistoryTooLarge,
	"InvalidBucketName": kv.ErrInvalidBucketName,
	"InvalidConfig":     kv.ErrInvalidConfig,
	"InvalidImport":     kv.ErrInvalidImport,
	"InvalidKey":        kv.ErrInvalidKey,
	"InvalidOption":     kv.ErrInvalidOption,
	"KeyExists":         kv.ErrKeyExists,
	"KeyNotFound":       kv.ErrKeyNotFound,
	"NotWritten":        kv.ErrNotWritten,
	"ReadOnly":          kv.ErrReadOnly,
	"Rejected":          ErrRejected,
	"Replica":           kv.ErrReplica,
	"RevisionMismatch":  kv.ErrRevisionMismatch,
	"Stopped":           ErrStopped,
	"Unsupported":       errors.ErrUnsupported,
	"ValueTooLarge":     kv.ErrValueTooLarge,
}

// A failure is an error in the protocol. It has the details that the kv command reads.
type failure struct {
	Message   string
	Sentinels []string

	Batch    *kv.BatchError // without Err, like the following; the other fields then describe its Err
	Key      *kv.KeyError
	Revision *kv.RevisionError
	Import   *kv.ImportError
}

// failureOf encodes an error. It returns nil for nil.
func failureOf(err error) *failure {
	if err == nil {
		return nil
	}
	f := &failure{}
	if e, ok := errors.AsType[*kv.BatchError](err); ok {
		f.Batch = &kv.BatchError{Index: e.Index, Key: e.Key}
		err = e.Err
	}
	f.Message = err.Error()
	for _, name := range slices.Sorted(maps.Keys(sentinels)) {
		if errors.Is(err, sentinels[name]) {
			f.Sentinels = append(f.Sentinels, name)
		}
	}
	if e, ok := errors.AsType[*kv.KeyError](err); ok {
		f.Key = new(*e)
		f.Key.Err = nil
	}
	if e, ok := errors.AsType[*kv.RevisionError](err); ok {
		f.Revision = new(*e)
		f.Revision.Err = nil
	}
	f.Import, _ = errors.AsType[*kv.ImportError](err)
	return f
}

// decode is the inverse of failureOf.
func (f *failure) decode() error {
	if f == nil {
		return nil
	}
	e := &remoteError{message: f.Message}
	var sentinel error // an error with details has only one
	for _, name := range f.Sentinels {
		if known, ok := sentinels[name]; ok {
			sentinel = known
			e.causes = append(e.causes, known)
		}
	}
	if f.Key != nil {
		f.Key.Err = sentinel
		e.causes = append(e.causes, f.Key)
	}
	if f.Revision != nil {
		f.Revision.Err = sentinel
		e.causes = append(e.causes, f.Revision)
	}
	if f.Import != nil {
		e.causes = append(e.causes, f.Import)
	}
	if f.Batch != nil {
		f.Batch.Err = e
		return f.Batch
	}
	return e
}

// A remoteError is an error of another process.
type remoteError struct {
	message string
	causes  []error
}

func (e *remoteError) Error() string   { return e.message }
func (e *remoteError) Unwrap() []error { return e.causes }
