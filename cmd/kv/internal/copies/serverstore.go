package copies

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/catalog"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store/filestore"
)

// The files of a NATS server are read by importing them into a temporary directory. A store can have
// many streams, and serverbackup.go imports each.

// StreamsIn returns the directories for natskv.ImportBackup: dir itself, or those below it that
// hold a bucket, or any bucket if the name is empty.
func (r *Reader) StreamsIn(dir, bucket string) ([]string, error) {
	if KindOf(dir) != ServerStore || natsstore.IsStream(dir) {
		return []string{dir}, nil
	}
	if bucket == "" {
		r.wholeStore = dir
	}
	streams, listErr := natsstore.Buckets(dir)
	streams = slices.DeleteFunc(streams, func(s natsstore.Stream) bool { return bucket != "" && s.Bucket != bucket })
	accounts := slices.Compact(ui.Converted(streams, func(s natsstore.Stream) string { return ui.Quoted(s.Account) }))
	switch {
	case len(accounts) > 1: // names are unique only in an account
		return nil, fmt.Errorf("%s has buckets of several accounts, so name one of these instead:\n  %s", dir, strings.Join(accounts, "\n  "))
	case listErr != nil && len(streams) == 0:
		return nil, explainStoreAccess(listErr)
	case listErr != nil && bucket != "":
		r.task.UI.Remarkf("Warning: another account is unreadable, and may have a bucket of that name too: %v", listErr)
	case listErr != nil:
		if err := r.leaveOut(explainStoreAccess(listErr)); err != nil {
			return nil, err
		}
	}
	return ui.Converted(streams, func(s natsstore.Stream) string { return s.Dir }), nil
}

// UnpackBuckets copies a bucket from the files of a server to a temporary directory, or all if
// that is "". It adds what the command has selected to opts.
func (r *Reader) UnpackBuckets(dir, bucket string, opts seam.ImportOptions) (temporary string, err error) {
	streams, err := r.StreamsIn(dir, bucket)
	if err != nil {
		return "", err
	}
	if r.UnpacksSelection(dir) {
		opts.Wants = r.Wants
	}
	opts.IgnoreTTL = r.IgnoreTTL
	caveats := map[string][]string{} // the buckets for each reason, which most of them share
	defer func() {
		for _, reason := range slices.Sorted(maps.Keys(caveats)) {
			r.noteCaveat(reason, caveats[reason]...)
		}
	}()
	isStore := KindOf(dir) == ServerStore
	corrections := map[string]correction{}
	temporary, err = r.withTemporaryDB(func(db *kv.DB) error {
		var failures []error
		for _, stream := range streams {
			var reasons []string
			opts.OnCaveat = func(reason string) { reasons = append(reasons, reason) }
			var c correction
			if isStore {
				opts.TakeMarkerTTL = func(ttl time.Duration) { c.markerTTL = ttl }
			}
			b, err := r.ImportBackup(db, "", stream, opts)
			if r.task.Ctx.Err() != nil {
				return r.task.Ctx.Err()
			}
			if err != nil {
				failures = append(failures, err)
				continue
			}
			for _, reason := range reasons {
				caveats[reason] = append(caveats[reason], b.Name())
			}
			if isStore {
				description, _ := readStoredDescription(stream) // only a salvage can lack it
				c.created = description.created
				corrections[b.Name()] = c
			}
		}
		if len(failures) == len(streams) { // there is nothing to show
			return errors.Join(failures...)
		}
		return r.leaveOut(errors.Join(failures...))
	})
	if err != nil {
		return "", err
	}
	return temporary, correctCatalog(temporary, corrections)
}

// noteCaveat says why buckets can differ from those that a server had.
func (r *Reader) noteCaveat(reason string, buckets ...string) {
	const maxShown = 10
	names := "bucket " + buckets[0]
	switch {
	case len(buckets) > maxShown:
		names = ui.Count(len(buckets), "bucket")
	case len(buckets) > 1:
		names = "the buckets " + strings.Join(buckets, ", ")
	}
	r.Notef("Note on %s: %s", names, reason)
}

// A correction has what the temporary copy of a stream gets only after it is closed.
type correction struct {
	created   time.Time
	markerTTL time.Duration // until then, the copy would write markers that the server never had
}

// correctCatalog applies corrections to the buckets of a temporary directory, by their names.
func correctCatalog(dir string, corrections map[string]correction) (err error) {
	if len(corrections) == 0 {
		return nil
	}
	files, err := filestore.Open(dir, filestore.Options{Sync: filestore.SyncNever()})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, files.Close()) }()
	buckets, err := files.Buckets()
	if err != nil {
		return err
	}
	for _, b := range buckets {
		var entry struct {
			kv.Config
			catalog.Meta
		}
		if err := catalog.Decode(b.Config, &entry); err != nil {
			return err
		}
		c := corrections[entry.Bucket]
		entry.LimitMarkerTTL = c.markerTTL
		if !c.created.IsZero() {
			entry.Created = c.created.UnixNano()
		}
		encoded, err := catalog.Encode(entry.Bucket, entry.Meta, entry)
		if err != nil {
			return err
		}
		if err := files.Configure(b.Name, encoded); err != nil {
			return err
		}
	}
	return nil
}

// AbsentFromStore says why the store of a server can lack a bucket.
const AbsentFromStore = "A bucket in memory has no files, and a member of a cluster has only its own replicas."
