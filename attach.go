package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/revkv/kv/store"
)

// Attach keeps data of a program with the bucket, for example how far it has read a watch. It
// replaces earlier data of this name, atomically and durably. Empty data removes it.
//
// Attachments take no revision, and watchers see nothing. They end with the bucket, and are no part
// of exports and backups. A name consists of a-z, 0-9 and '-', and has at most 32 bytes. Package
// natskv uses names that begin with "natskv-".
//
// If the store cannot write the data, the error matches [ErrNotWritten], and the old data remains.
func (b *Bucket) Attach(ctx context.Context, name string, data []byte) error {
	if err := checkAttachment(ctx, "attach", name); err != nil {
		return err
	}
	return b.attachmentError("attach", name, b.engine.Attach(name, data))
}

// Attachment returns the data of a name, or nil. The caller owns it.
func (b *Bucket) Attachment(ctx context.Context, name string) ([]byte, error) {
	if err := checkAttachment(ctx, "read attachment", name); err != nil {
		return nil, err
	}
	data, err := b.engine.Attachment(name)
	return data, b.attachmentError("read attachment", name, err)
}

// Attached returns the names of the buckets that choose accepts, in ascending order. Choose gets the configuration of
// each, and a function that reports whether it has an attachment. So a program finds its buckets without reading the
// others, which takes long for large ones.
func (db *DB) Attached(ctx context.Context, choose func(cfg Config, has func(attachment string) bool) bool) (names []string, err error) {
	buckets, err := db.sorted(ctx)
	for _, b := range buckets {
		has := func(name string) bool {
			data, err := b.engine.Attachment(name)
			return err == nil && len(data) > 0
		}
		if choose(b.Config(), has) {
			names = append(names, b.name)
		}
	}
	return names, err
}

func checkAttachment(ctx context.Context, op, name string) error {
	isOther := func(r rune) bool { return !('a' <= r && r <= 'z' || '0' <= r && r <= '9' || r == '-') }
	if name == "" || len(name) > 32 || strings.ContainsFunc(name, isOther) {
		return &OptionError{Op: op, Option: "name", Reason: fmt.Sprintf("is %.40q, it must be 1 to 32 of the characters a-z, 0-9 and '-'", name)}
	}
	return checkContext(ctx)
}

func (b *Bucket) attachmentError(op, name string, err error) error {
	switch {
	case err == nil, errors.Is(err, ErrClosed), errors.Is(err, ErrBucketDeleted):
		return err
	case errors.Is(err, store.ErrNotFound):
		return b.deleted()
	case errors.Is(err, store.ErrClosed): // the engine is closed before its log
		return cmp.Or(b.engine.Err(), ErrClosed)
	case errors.Is(err, store.ErrReadOnly), errors.Is(err, store.ErrFailed):
		return fmt.Errorf("kv: %s %s to bucket %q: %w: %w", op, name, b.name, ErrReadOnly, err)
	}
	return fmt.Errorf("kv: %s %s to bucket %q: %w: %w", op, name, b.name, ErrNotWritten, err)
}
