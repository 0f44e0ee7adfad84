package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
)

// The files of a NATS server are read by importing them into a temporary directory. A store can have
// many streams, and serverbackup.go imports each.

// streamsIn returns the directories for natskv.ImportBackup: dir itself, or those below it that hold a
// bucket, or any bucket if the name is empty.
func (a *app) streamsIn(dir, bucket string) ([]string, error) {
	if kindOf(dir) != serverStoreKind || natsstore.IsStream(dir) {
		return []string{dir}, nil
	}
	streams, listErr := natsstore.Buckets(dir)
	streams = slices.DeleteFunc(streams, func(s natsstore.Stream) bool { return bucket != "" && s.Bucket != bucket })
	accounts := slices.Compact(converted(streams, func(s natsstore.Stream) string { return quoted(s.Account) }))
	switch {
	case len(accounts) > 1: // names are unique only in an account
		return nil, fmt.Errorf("%s has buckets of several accounts, so name one of these instead:\n  %s", dir, strings.Join(accounts, "\n  "))
	case listErr != nil && len(streams) == 0:
		return nil, explainStoreAccess(listErr)
	case listErr != nil && bucket != "":
		a.ui.Remarkf("Warning: another account is unreadable, and may have a bucket of that name too: %v", listErr)
	case listErr != nil:
		if err := a.copy.leaveOut(explainStoreAccess(listErr)); err != nil {
			return nil, err
		}
	}
	return converted(streams, func(s natsstore.Stream) string { return s.Dir }), nil
}

// unpackBuckets copies the bucket of the command from the files of a server to a temporary directory, or
// all buckets if it names none. It adds what the command has selected to opts.
func (a *app) unpackBuckets(dir string, opts seam.ImportOptions) (temporary string, err error) {
	streams, err := a.streamsIn(dir, a.bucket)
	if err != nil {
		return "", err
	}
	opts.Wants = a.copy.wants
	opts.IgnoreTTL = a.copy.ignoreTTL
	doubts := map[string][]string{} // the buckets for each reason, which most of them share
	defer func() {
		for _, reason := range slices.Sorted(maps.Keys(doubts)) {
			a.noteDoubt(reason, doubts[reason]...)
		}
	}()
	return a.withTemporaryDB(func(db *kv.DB) (failed error) {
		for _, stream := range streams {
			var reasons []string
			opts.OnDoubt = func(reason string) { reasons = append(reasons, reason) }
			b, err := a.importBackup(db, "", stream, opts)
			if a.ctx.Err() != nil {
				return a.ctx.Err()
			}
			if err != nil {
				failed = errors.Join(failed, a.copy.leaveOut(err))
				continue
			}
			for _, reason := range reasons {
				doubts[reason] = append(doubts[reason], b.Name())
			}
			a.rememberCreation(b.Name(), stream)
		}
		return failed
	})
}

// listServerKeys is ls for the names of the keys in the files of a server. It builds no bucket, which
// would take most of the time and memory (BenchmarkServerStore).
func (a *app) listServerKeys(l listing) error {
	type revision struct {
		key      string
		number   uint64
		hasValue bool
	}
	var revisions []revision
	a.copy.collect = func(r *store.Record, ttl time.Duration) {
		hasValue := r.Operation.Kind() == store.Put && !expiry.IsExpiredValue(r, ttl)
		revisions = append(revisions, revision{r.Key, r.Revision, hasValue})
	}
	return a.read(func(b backend.Bucket) error {
		for _, err := range b.Entries(a.ctx, l.pattern) { // the bucket is empty, but checks the pattern
			if err != nil {
				return err
			}
		}
		slices.SortFunc(revisions, func(x, y revision) int {
			return cmp.Or(strings.Compare(x.key, y.key), cmp.Compare(y.number, x.number))
		})
		newest := slices.CompactFunc(revisions, func(x, y revision) bool { return x.key == y.key })
		return a.showKeys(func(yield func(kv.Entry, error) bool) {
			for _, r := range newest {
				if r.hasValue && !yield(kv.Entry{Key: r.key}, nil) {
					return
				}
			}
		}, l)
	})
}

// noteDoubt says why buckets can differ from those that a server had.
func (a *app) noteDoubt(reason string, buckets ...string) {
	const maxShown = 10
	names := "bucket " + buckets[0]
	switch {
	case len(buckets) > maxShown:
		names = count(len(buckets), "bucket")
	case len(buckets) > 1:
		names = "the buckets " + strings.Join(buckets, ", ")
	}
	a.ui.Remarkf("Note on %s: %s", names, reason)
}

// rememberCreation keeps the time at which a server has created a bucket, if its files have it.
func (a *app) rememberCreation(bucket, stream string) {
	description, err := readBackupDescription(stream)
	if err != nil || description.created.IsZero() {
		return
	}
	if a.createdOnServer == nil {
		a.createdOnServer = map[string]time.Time{}
	}
	a.createdOnServer[bucket] = description.created
}

// withServerCreation replaces the creation time of a temporary copy.
func (a *app) withServerCreation(st kv.Status) kv.Status {
	if created, ok := a.createdOnServer[st.Config.Bucket]; ok {
		st.Created = created
	}
	return st
}

// importEach calls f with a file, or with each bucket in the store of a server. It continues after an
// error. needsOne is the flag that allows only one bucket, or "".
func (a *app) importEach(name, needsOne string, f func(name string) error) (failed error) {
	if kindOf(name) != serverStoreKind {
		return f(name)
	}
	a.copy.onUnreadable = func(err error) { failed = errors.Join(failed, err) }
	streams, err := a.streamsIn(name, "")
	switch {
	case err != nil:
		return err
	case len(streams) == 0:
		return fmt.Errorf("%s is %v without buckets. %s", name, serverStoreKind, absentFromStore)
	case len(streams) > 1 && needsOne != "":
		return usagef("%s needs one bucket, and %s has %d: name a stream, such as %s", needsOne, name, len(streams), quoted(streams[0]))
	}
	for _, stream := range streams {
		err := f(stream)
		if a.ctx.Err() != nil {
			return errors.Join(failed, err, a.ctx.Err())
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

const absentFromStore = "A bucket in memory has no files, and a member of a cluster has only its own replicas."
