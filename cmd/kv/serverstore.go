package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	"github.com/revkv/kv/internal/seam"
)

// The files of a NATS server are read by importing them into a temporary directory. A store can have
// many streams, and serverbackup.go imports each.

// streamsIn returns the directories for natskv.ImportBackup: dir itself, or those below it that
// hold a bucket, or any bucket if the name is empty.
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

// unpackBuckets copies the bucket of the command from the files of a server to a temporary
// directory, or all buckets if it names none. It adds what the command has selected to opts.
func (a *app) unpackBuckets(dir string, opts seam.ImportOptions) (temporary string, err error) {
	streams, err := a.streamsIn(dir, a.bucket)
	if err != nil {
		return "", err
	}
	opts.Wants = a.copy.wants
	opts.IgnoreTTL = a.copy.ignoreTTL
	caveats := map[string][]string{} // the buckets for each reason, which most of them share
	defer func() {
		for _, reason := range slices.Sorted(maps.Keys(caveats)) {
			a.noteCaveat(reason, caveats[reason]...)
		}
	}()
	return a.withTemporaryDB(func(db *kv.DB) (failed error) {
		for _, stream := range streams {
			var reasons []string
			opts.OnCaveat = func(reason string) { reasons = append(reasons, reason) }
			b, err := a.importBackup(db, "", stream, opts)
			if a.ctx.Err() != nil {
				return a.ctx.Err()
			}
			if err != nil {
				failed = errors.Join(failed, a.copy.leaveOut(err))
				continue
			}
			for _, reason := range reasons {
				caveats[reason] = append(caveats[reason], b.Name())
			}
			a.rememberCreation(b.Name(), stream)
		}
		return failed
	})
}

// noteCaveat says why buckets can differ from those that a server had.
func (a *app) noteCaveat(reason string, buckets ...string) {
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

const absentFromStore = "A bucket in memory has no files, and a member of a cluster has only its own replicas."
