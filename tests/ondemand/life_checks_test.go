package ondemand_test

import (
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/disk/fsutil"
)

// These marks in a result stand for errors that excuse a difference.
const trimmedMark, corruptMark = "<trimmed>", "<corrupt>"

// These parts of results depend on how much a database knows about the past.
var (
	whyNotFound  = regexp.MustCompile(`key not found.*`)
	exportedLoss = regexp.MustCompile(`,"(expired_markers|evicted)".*`)
)

// show returns results as text, with a line for each.
func show(results ...any) string {
	var s strings.Builder
	for _, result := range results {
		switch r := result.(type) {
		case nil:
		case kv.Entry:
			fmt.Fprintln(&s, r.Key, r.Revision, r.Operation, r.Delta, r.Size, crc32.ChecksumIEEE(r.Value), r.Headers,
				r.Created.UnixNano(), r.Expires.UnixMilli())
		case []kv.Entry:
			for _, e := range r {
				s.WriteString(show(e))
			}
		case []kv.Change:
			for _, c := range r {
				s.WriteString(show(c.Before, c.Now))
			}
		case iter.Seq2[kv.Entry, error]:
			for e, err := range r {
				s.WriteString(show(e, err))
			}
		case iter.Seq2[string, error]:
			for key, err := range r {
				s.WriteString(show(key, err))
			}
		case error:
			if errors.Is(r, kv.ErrHistoryTrimmed) {
				s.WriteString(trimmedMark)
			}
			if errors.Is(r, kv.ErrCorrupt) {
				s.WriteString(corruptMark)
			}
			fmt.Fprintln(&s, r)
		default:
			fmt.Fprintln(&s, r)
		}
	}
	return s.String()
}

func (l *life) export(h *handle) string {
	var s strings.Builder
	require.NoError(l.t, h.Export(l.t.Context(), &s))
	header, entries, _ := strings.Cut(s.String(), "\n")
	return exportedLoss.ReplaceAllString(header, "}") + "\n" + entries
}

// requireSame fails with the first line in which two results differ.
func (l *life) requireSame(what, got, want string) {
	l.t.Helper()
	if got == want {
		return
	}
	a, b := strings.Split(got, "\n"), strings.Split(want, "\n")
	for len(a) > 1 && len(b) > 1 && a[0] == b[0] {
		a, b = a[1:], b[1:]
	}
	l.t.Fatalf("%s:\n got %.300q\nwant %.300q", what, a[0], b[0])
}

// agree makes a call in memory, and compares a result with that of memory.
func (l *life) agree(c call, who, got string) {
	l.t.Helper()
	want := c.do(l.memory)
	if c.is(readsPast) {
		if strings.Contains(got, trimmedMark) || strings.Contains(want, trimmedMark) {
			return
		}
		l.count("read of the past", true)
		got, want = whyNotFound.ReplaceAllString(got, "not found"), whyNotFound.ReplaceAllString(want, "not found")
	}
	l.requireSame(c.name+", in "+who+" and in memory", got, want)
}

// ask compares a read with memory, and with a full reader unless that is nil.
func (l *life) ask(c call, who string, reader, full *handle) {
	l.count("read before a load", reader.isPartial())
	got := l.doWithFailedRead(c, reader)
	l.agree(c, who, got)
	if full != nil {
		l.requireSame(c.name+", in "+who+" and in a full reader", got, c.do(full))
	}
}

func (l *life) askSome(n int, who string, reader, full *handle) {
	for range n {
		l.ask(l.question(), who, reader, full)
	}
}

func (l *life) askFollower(c call) {
	if l.follower != nil {
		l.ask(c, "an old Live reader", l.follower, nil)
	}
}

func (l *life) dropFollower() {
	l.close(l.follower)
	l.follower = nil
}

func (l *life) openLive() *handle {
	return l.open(kv.OpenReadOnly, l.dir, kv.Live(), kv.LoadOnDemand())
}

// openFull returns a reader without the option, whose whole bucket it has compared with memory.
func (l *life) openFull() *handle {
	full := l.open(kv.OpenReadOnly, l.dir)
	l.requireSame("Export, in a full reader and in memory", l.export(full), l.export(l.memory))
	return full
}

// checkReaders reads the directory between two runs.
func (l *life) checkReaders(wasClosed bool, twinDir directory) {
	l.note("  readers")
	var full *handle
	if !l.calm || l.oneIn(3) {
		full = l.openFull()
	}
	if wasClosed && l.oneIn(corruptionOdds) {
		l.readCorruptCopy()
	}
	snapshot, live := l.open(kv.OpenReadOnly, l.dir, kv.LoadOnDemand()), l.openLive()
	l.requireGetLoadsLittle(snapshot)
	l.askSome(6, "a snapshot", snapshot, full)
	l.askSome(4, "a new Live reader", live, nil)
	if wasClosed && full != nil { // the run must have recorded as much about the past as its twin
		twin := l.open(kv.OpenReadOnly, twinDir)
		for range 4 {
			c := l.readOfPast()
			l.requireSame(c.name+", after the run and after its twin", c.do(full), c.do(twin))
		}
		l.close(twin)
	}
	l.close(full, snapshot, live)
}

func (l *life) requireGetLoadsLittle(snapshot *handle) {
	const segmentBytesPerRevision = 2000 // a bucket with fewer revisions may be loaded at once
	if l.timed || l.limited || l.status().Values <= l.segmentSize/segmentBytesPerRevision {
		return
	}
	get := l.get(l.key())
	l.agree(get, "a snapshot", get.do(snapshot))
	require.True(l.t, snapshot.isPartial(), "a Get has loaded the bucket")
}

// checkFiles checks the key tables, and that small segments are merged.
func (l *life) checkFiles(wasClosed bool) {
	const maxSmallSegments, perFullSegment = 140, 8
	require.Nil(l.t, l.log.intact.Load(), "an intact key table was rejected")
	l.count("rejected table", l.log.rejected.Swap(0) > 0)
	segments, total := l.filesOf(l.dir, isSegment), 0
	for _, name := range l.filesOf(l.dir, isKeyTable) {
		if segment, _, _ := strings.Cut(name, ".keys."); wasClosed {
			require.Contains(l.t, segments, segment, "a key table has outlived its segment")
		}
	}
	for _, name := range segments {
		size, err := fsutil.FileSize(l.dir.fs(), name)
		require.NoError(l.t, err)
		total += int(size)
	}
	require.LessOrEqual(l.t, len(segments), maxSmallSegments+perFullSegment*total/l.segmentSize, "segments for %d bytes", total)
}

func (l *life) checkEnd() {
	l.close(l.openFull(), l.follower)
	l.checkFiles(false)
	if !l.dir.isSimulated() {
		report, err := kv.Verify(l.t.Context(), l.dir.path, nil)
		require.NoError(l.t, err)
		require.NoError(l.t, report.Err())
	}
}
