package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	repo "github.com/revkv/kv/internal/repository"
	"github.com/revkv/kv/internal/subject"
	"github.com/revkv/kv/kvjson"
)

// showSavedWrites is history for a repository. It prints the writes as it finds them.
func (a *app) showSavedWrites(pattern string, since moment.Moment) error {
	dir, err := a.localDir()
	if err != nil {
		return err
	}
	if _, reason := subject.ParseForeign(pattern); reason != "" {
		return usagef("%s is neither a key nor a pattern: %s", quoted(pattern), reason)
	}
	defer collectEagerly()()
	rows := &savedRows{app: a, since: since}
	if a.json {
		rows.array = a.ui.NewJSONArray()
	}
	query := repo.Query{Bucket: a.bucket, Wants: a.copy.wantsKey, Progress: a.ui.FileProgress("read").Set}
	coverage, err := repo.ListWrites(a.ctx, dir, query, rows.add)
	if err != nil {
		return explainAccess(dir, err)
	}
	err = a.checkCoverage(dir, coverage)
	switch {
	case err != nil: // an incomplete listing must not be valid JSON
	case !rows.found && !hasWildcardToken(pattern):
		err = &kv.KeyError{Op: "history", Bucket: a.bucket, Key: pattern, Err: kv.ErrKeyNotFound}
	case a.json:
		rows.array.Close()
	case rows.shown == 0:
		a.explainNoRevisions()
	}
	a.copy.noteExpired(dir, expiry.Count{Bucket: a.bucket, Values: rows.expired})
	if !coverage.First.IsZero() {
		a.noteCoverage(coverage, pattern, rows)
	}
	return err
}

// savedRows prints the rows of showSavedWrites.
type savedRows struct {
	app   *app
	since moment.Moment
	array *ui.JSONArray // nil without --json

	found          bool // a write, even if it is not shown
	hasSuperseded  bool
	shown, expired int
}

// A savedRevision is a row in JSON.
type savedRevision struct {
	listedRevision
	Saved      time.Time `json:"saved"`
	Superseded bool      `json:"superseded,omitempty"`
}

func (r *savedRows) add(w *repo.Write) error {
	r.found = true
	e := kv.Entry{
		Bucket:    r.app.bucket,
		Key:       w.Key,
		Revision:  w.Revision,
		Operation: kv.Operation(w.Operation.Kind()),
		Created:   time.Unix(0, w.Created),
		Expires:   expiry.Deadline(&w.Record, w.TTL),
	}
	if !isSince(e, r.since) {
		return nil
	}
	if !r.app.copy.ignoreTTL && expiry.IsExpiredValue(&w.Record, w.TTL) {
		r.expired++
		return nil
	}
	e.Headers, e.Value = w.Split()
	r.hasSuperseded = r.hasSuperseded || w.Superseded
	r.shown++
	if r.array != nil {
		return r.array.Add(savedRevision{listedRevision{Entry: kvjson.New(e)}, w.Saved, w.Superseded})
	}
	return r.print(e, w)
}

const supersededMark = "*"

func (r *savedRows) print(e kv.Entry, w *repo.Write) error {
	const columns = "%8v  %-*v  %-*v  %-7v  %v\n"
	saved, created := ui.ExactTime(w.Saved), ui.Time(e.Created)
	if r.shown == 1 {
		r.app.ui.Printf(columns, "Revision", len(saved), "Saved", len(created), "Created", "Op", "Key: Value")
	}
	op := e.Operation.String()
	if w.Superseded {
		op += supersededMark
	}
	r.app.ui.Printf(columns, e.Revision, 0, saved, 0, created, op, writeText(e))
	if r.shown%flushEvery > 0 {
		return nil
	}
	return r.app.ui.Flush()
}

// noteCoverage says how to use a listing, and which writes it lacks.
func (a *app) noteCoverage(c *repo.Coverage, pattern string, rows *savedRows) {
	if rows.shown > 0 && !a.json {
		a.ui.Remarkf("A time in Saved selects the first point with that write, as in: kv revert %s --at <time>",
			quoted(a.bucket, pattern, "--from", a.where()))
	}
	if rows.hasSuperseded && !a.json {
		a.ui.Remarkf("%s The key had changed again by then, so no point restores this value.", supersededMark)
	}
	a.ui.Remarkf("Note: these are the writes that the points from %s to %s hold, including purged values. "+
		"Later writes are missing, and so are earlier ones that were already compacted.", ui.Time(c.First), ui.Time(c.Last))
	if c.Unsaved > 0 {
		a.ui.Remarkf("Note: the points lack %s of this bucket (all keys counted). A revision is lost if it is superseded and compacted before the next point.",
			count(int(c.Unsaved), "revision"))
	}
	events := map[repo.BreakKind]string{
		repo.Vanished:  "lacks the bucket",
		repo.Recreated: "has a new bucket of that name, whose revisions start again",
		repo.Rewound:   "has the bucket restored to another state, which is listed again, so revisions repeat",
	}
	for _, b := range c.Breaks {
		a.ui.Remarkf("Note: the point of %s %s", ui.ExactTime(b.Time), events[b.Kind])
	}
	for _, gap := range c.Missing {
		a.ui.Remarkf("Warning: the repository lacks %s", gapText(gap))
	}
}

// checkCoverage returns an error if a listing is incomplete, or has not found its bucket.
func (a *app) checkCoverage(dir string, c *repo.Coverage) error {
	switch {
	case len(c.Damage) > 0: // not wrapped, because the usual advice concerns a database
		return fmt.Errorf("the writes of some points are missing: %v\n\"kv verify %s\" lists the intact points.", errors.Join(c.Damage...), quoted(dir))
	case c.Stale != nil:
		return fmt.Errorf("the latest writes are missing, because the last point has no current state of bucket %s: %s", a.bucket, c.Stale.Reason)
	case !c.First.IsZero():
		return nil
	}
	const maxShown = 10
	err := fmt.Errorf("%w in %s", &kv.BucketError{Op: "history", Bucket: a.bucket, Err: kv.ErrBucketNotFound}, dir)
	if len(c.Buckets) == 0 || len(c.Buckets) > maxShown {
		return err
	}
	return hint(err, "It has %s.", strings.Join(c.Buckets, ", "))
}
