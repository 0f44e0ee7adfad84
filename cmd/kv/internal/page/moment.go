package page

import (
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/moment"
)

// moment returns the revision of a bucket at a time that the user has typed, or 0 for the newest.
func (s *Server) moment(r *request) (any, error) {
	m, err := r.parseMoment(strings.TrimSpace(r.Get("text")))
	if err != nil {
		return nil, requestErrorf("%v", err)
	}
	if !m.Time.IsZero() && r.status.Oldest > 0 && !m.Time.Before(r.status.OldestCreated) {
		m.Revision, err = r.revisionAt(m.Time)
		if err != nil {
			return nil, err
		}
	}
	switch {
	case m.Revision == 0 && r.status.Oldest > 1:
		return nil, s.notKept("The bucket has kept nothing from that time.", "keys")
	case m.Revision == 0 && s.Backup != nil: // it may have been recreated
		return nil, s.notKept("The bucket has nothing from that time.", "keys")
	case m.Revision == 0:
		return nil, requestErrorf("The bucket has nothing from that time.")
	case m.Revision >= r.status.Newest:
		m.Revision = 0
	}
	return written{Revision: m.Revision}, nil
}

// parseMoment parses a moment that the user has typed, by the rules of the command line.
func (r *request) parseMoment(text string) (moment.Moment, error) {
	now := r.browserTime()
	m, err := moment.Parse(text, now)
	if err != nil {
		return m, err
	}
	return m, moment.Check(text, now)
}

// browserTime returns the current time in the time zone of the browser, in which the page prints
// times. If this computer does not know the name "zone", it uses "offset", in seconds east of UTC.
func (r *request) browserTime() time.Time {
	now := time.Now()
	if zone, err := time.LoadLocation(r.Get("zone")); err == nil && r.Get("zone") != "" {
		return now.In(zone)
	}
	offset, err := strconv.Atoi(r.Get("offset"))
	if _, local := now.Zone(); err != nil || offset == local { // the local zone knows its daylight saving time
		return now
	}
	return now.In(time.FixedZone("", offset))
}

// revisionAt is [kv.Bucket.RevisionAt], except that the exact time of a revision selects that
// revision, and not the trimmed ones that follow it.
func (r *request) revisionAt(t time.Time) (uint64, error) {
	revision, err := r.bucket.RevisionAt(r.Context(), t)
	if err != nil || revision == 0 {
		return 0, err
	}
	kept, err := r.newestRevisions(revision, 1)
	if err != nil {
		return 0, err
	}
	if len(kept) > 0 && kept[0].Created.Equal(t) {
		return kept[0].Revision, nil
	}
	return revision, nil
}
