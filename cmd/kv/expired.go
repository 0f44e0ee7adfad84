package main

import (
	"context"

	"github.com/dustin/go-humanize/english"

	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Deadlines are absolute, so the values in a backup expire too. This file reports their number, so
// that a user does not think that the backup is empty.

// checkIgnoreTTL rejects --ignore-ttl for a live bucket, whose expired values are gone.
func (a *app) checkIgnoreTTL() error {
	if a.copy.ignoreTTL && a.dirKind() == databaseKind && (a.onServer() || exists(a.where())) {
		return usagef("--ignore-ttl needs --dir with a backup or the store of a server, and %s is neither", a.where())
	}
	return nil
}

// verifying returns the context for verifying a backup, which prepares noteExpiredIn.
func (r *copyReader) verifying() context.Context { return seam.OnVerified(r.task.ctx, r.verified.Add) }

// noteExpiredIn counts the expired values of a bucket, or of all if that is "", in the verified files
// of a backup. If that fails, it is silent: reading them reports the error.
func (r *copyReader) noteExpiredIn(backup, bucket string, fsys vfs.FS, dir string) {
	files, err := filestore.Open(dir, filestore.Options{FS: fsys, ReadOnly: true})
	if err != nil {
		return
	}
	defer files.Close() // it is only read
	counts, _ := expiry.CountIn(r.task.ctx, files, bucket, r.wantsKey, &r.verified)
	for _, c := range counts {
		r.noteExpired(backup, c)
	}
}

// noteExpired says that values of a backup are left out, and how to see them.
func (r *copyReader) noteExpired(backup string, c expiry.Count) {
	if c.Values == 0 {
		return
	}
	advice := ""
	switch {
	case r.offersIgnoreTTL:
		advice = ". To see expired values, add --ignore-ttl"
	case kindOf(backup) != databaseKind:
		words := []string{"ls", c.Bucket, "--ignore-ttl", "--dir", backup}
		if r.point != nil {
			words = append(words, "--at", ui.ExactTime(r.point.Time))
		}
		advice = ". To see expired values: kv " + quoted(words...)
	}
	verbs := english.PluralWord(c.Values, "has expired, and is", "have expired, and are")
	r.noteOnCopy("Note: %s of bucket %s %s left out%s", count(c.Values, "value"), c.Bucket, verbs, advice)
}
