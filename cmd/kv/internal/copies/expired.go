package copies

import (
	"context"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Deadlines are absolute, so the values in a backup expire too. This file reports their number, so
// that a user does not think that the backup is empty.

// Verifying returns the context for verifying a backup, which prepares NoteExpiredIn.
func (r *Reader) Verifying() context.Context { return seam.OnVerified(r.task.Ctx, r.verified.Add) }

// NoteExpiredIn counts the expired values of a bucket, or of all if that is "", in the verified
// files of a backup. If that fails, it is silent: reading them reports the error.
func (r *Reader) NoteExpiredIn(backup, bucket string, fsys vfs.FS, dir string) {
	files, err := filestore.Open(dir, filestore.Options{FS: fsys, ReadOnly: true})
	if err != nil {
		return
	}
	defer files.Close()        // it is only read
	ended := map[string]bool{} // the keys whose last record so far has expired
	selects := func(key string, isExpired bool) bool {
		if isExpired && r.OnExpired != nil {
			ended[strings.Clone(key)] = true
		} else {
			delete(ended, key)
		}
		return isExpired && r.WantsKey(key)
	}
	counts, _ := expiry.CountIn(r.task.Ctx, files, bucket, selects, &r.verified)
	for key := range ended {
		r.OnExpired(key)
	}
	for _, c := range counts {
		r.NoteExpired(backup, c)
	}
}

// NoteExpired says that values of a backup are left out, and how to see them.
func (r *Reader) NoteExpired(backup string, c expiry.Count) {
	if c.Values == 0 {
		return
	}
	advice := ""
	switch {
	case r.OnDamage != nil: // no other command reads a corrupt store
	case r.OffersIgnoreTTL:
		advice = ". To see expired values, add --ignore-ttl"
	case KindOf(backup) != Database:
		words := []string{"ls", c.Bucket, "--ignore-ttl", "--dir", backup}
		if r.Point != nil {
			words = append(words, "--at", ui.ExactTime(r.Point.Time))
		}
		advice = ". To see expired values: kv " + ui.Quoted(words...)
	}
	verbs := english.PluralWord(c.Values, "has expired, and is", "have expired, and are")
	r.Notef("Note: %s of bucket %s %s left out%s", ui.Count(c.Values, "value"), c.Bucket, verbs, advice)
}
