package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/broker"
	"github.com/revkv/kv/natskv/internal/serve/message"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// The limits of nats-server for a direct get of several messages.
const (
	maxBulkBytes       = 64 << 20
	maxMultiLastResult = 1024
)

// sendMessages responds to a direct get of several messages. It returns the final status, which
// tells the client how many messages remain.
func (a *api) sendMessages(ctx context.Context, b *kv.Bucket, q *getRequest, to string) (status string) {
	st, err := b.Status(ctx)
	if err != nil {
		return statusOf(err)
	}
	isMulti := len(q.MultiLast) > 0
	upTo := cmp.Or(q.UpToSeq, st.Newest)
	maxBytes := cmp.Or(max(q.MaxBytes, 0), maxBulkBytes)
	var last, pending uint64
	var sent, sentBytes int
	for e, err := range q.entries(ctx, b, upTo) {
		if err != nil {
			return statusOf(err)
		}
		pending = e.Delta
		if isMulti && pending >= maxMultiLastResult {
			return "413 Too Many Results"
		}
		m := broker.Message{Subject: to, Body: message.BodyOf(&e)}
		if isMulti || !q.NoHeaders {
			m.Header = fmt.Appendf(message.DirectHeader(b, &e), "%s\r\n\r\n", progressHeaders(pending, last))
		}
		a.broker.Send(&m)
		last = e.Revision
		sent++
		sentBytes += storedSize(b, &e)
		if sent == q.Batch || sentBytes >= maxBytes {
			break
		}
	}
	endOfBatch := "204 EOB\r\n" + progressHeaders(pending, last)
	switch {
	case sent == 0 && isMulti:
		return "404 No Results"
	case sent == 0:
		return statusOf(jserr.ErrNoMessage)
	case isMulti:
		return fmt.Sprintf("%s\r\nNats-UpTo-Sequence: %d", endOfBatch, upTo)
	}
	return endOfBatch
}

func progressHeaders(pending, last uint64) string {
	return fmt.Sprintf("Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d", pending, last)
}

// storedSize returns what an entry counts for the max_bytes of a request.
func storedSize(b *kv.Bucket, e *kv.Entry) int {
	header := message.WholeHeader(message.AppendLines(nil, b, e))
	return len(streamcfg.SubjectOf(e.Bucket, e.Key)) + len(header) + len(e.Value)
}

// entries yields the selected entries. The Delta of each is the number of entries after it.
func (q *getRequest) entries(ctx context.Context, b *kv.Bucket, upTo uint64) iter.Seq2[kv.Entry, error] {
	if len(q.MultiLast) == 0 {
		return countedEntries(q.scanFrom(ctx, b))
	}
	patterns := minimalPatterns(b.Name(), q.MultiLast)
	switch {
	case len(patterns) == 0:
		return func(func(kv.Entry, error) bool) {}
	case q.UpToSeq > 0 || q.UpToTime != nil || q.Revision > 0:
		return q.lastEntriesUpTo(ctx, b, patterns, upTo)
	}
	return countedEntries(message.Scan(ctx, b, patterns))
}

// countedEntries yields the entries of a scanner with their Delta, and then its error.
func countedEntries(s *message.Scanner) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		for e := range s.Entries {
			e.Delta = uint64(s.Watcher.Remaining())
			if !yield(e, nil) {
				return
			}
		}
		if s.Err != nil {
			yield(kv.Entry{}, s.Err)
		}
	}
}

// lastEntriesUpTo yields the newest entry of each matching key within the bounds of the request.
func (q *getRequest) lastEntriesUpTo(ctx context.Context, b *kv.Bucket, patterns []string, upTo uint64) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		newest := map[string]uint64{}
		s := message.Scan(ctx, b, patterns, kv.ResumeFromRevision(max(q.Revision, 1)), kv.MetaOnly())
		for e := range s.Entries {
			if e.Revision <= upTo && (q.UpToTime == nil || e.Created.Before(*q.UpToTime)) {
				newest[e.Key] = e.Revision
			}
		}
		if s.Err != nil {
			yield(kv.Entry{}, s.Err)
			return
		}
		for i, revision := range slices.Sorted(maps.Values(newest)) {
			e, err := message.EntryAt(ctx, b, ">", revision)
			if errors.Is(err, jserr.ErrNoMessage) {
				continue // removed since the scan
			}
			e.Delta = uint64(len(newest) - 1 - i)
			if !yield(e, err) {
				return
			}
		}
	}
}

// minimalPatterns converts subject filters to key patterns. It omits those that match nothing or
// that another pattern covers, which the engine would reject.
func minimalPatterns(bucket string, filters []string) []string {
	var all subject.Tree[string]
	parsed := map[string]subject.Pattern{}
	for _, filter := range filters {
		pattern, _ := streamcfg.PatternOf(bucket, filter)
		if p, reason := subject.ParseForeign(pattern); reason == "" {
			all.Add(p, pattern)
			parsed[pattern] = p
		}
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(parsed)), func(pattern string) bool {
		covered := false
		all.Covering(parsed[pattern], func(other string) { covered = covered || other != pattern })
		return covered
	})
}
