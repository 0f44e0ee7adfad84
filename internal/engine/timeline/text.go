package timeline

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/revkv/kv/store"
)

// maxText is how many bytes a line shows of a key or an error.
const maxText = 300

var verbs = map[store.Operation]string{store.Put: "put", store.Delete: "delete", store.Purge: "purge"}

// text returns the log of the timeline, or "" if it has no events.
func (t *timeline) text() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := t.recent()
	if len(lines) == 0 {
		return ""
	}
	var buckets []string
	for i := range lines {
		if name := lines[i].Bucket; name != "" && !slices.Contains(buckets, name) {
			buckets = append(buckets, name)
		}
	}
	var s strings.Builder
	s.WriteString("timeline")
	if len(buckets) == 1 {
		s.WriteString(" of bucket " + buckets[0])
	}
	if omitted := t.omitted + len(t.lines) - len(lines); omitted > 0 {
		fmt.Fprintf(&s, ", without its first %d lines", omitted)
	}
	s.WriteString(":")
	for i := range lines {
		l := &lines[i]
		fmt.Fprintf(&s, "\n%8.3fs  ", l.first.Seconds())
		if len(buckets) > 1 && l.Bucket != "" {
			s.WriteString(l.Bucket + ": ")
		}
		s.WriteString(l.describe())
		if l.count > 1 {
			fmt.Fprintf(&s, " (%d times, until %.3fs)", l.count, l.last.Seconds())
		}
	}
	return s.String()
}

// Entry returns the key with the start of its value, as "key=value".
func (e *Event) Entry() string {
	entry := Abbreviate(e.Key, maxText)
	if e.Op == store.Put || e.size > 0 {
		entry += "=" + printable(string(e.value[:min(e.size, maxValue)]), e.size)
	}
	return entry
}

func (e *Event) describe() string {
	entry := e.Entry()
	write := verbs[e.Op] + " " + entry
	switch e.Kind {
	case Written:
		if e.TTL > 0 {
			return fmt.Sprintf("%s: revision %d, TTL %v", write, e.Revision, e.TTL.Round(time.Microsecond))
		}
		return fmt.Sprintf("%s: revision %d", write, e.Revision)
	case LimitMarker:
		return fmt.Sprintf("limit marker for %s: revision %d", entry, e.Revision)
	case Expired:
		return fmt.Sprintf("%s expires: it was revision %d", entry, e.Revision)
	case Evicted:
		return fmt.Sprintf("%s is evicted: it was revision %d", entry, e.Revision)
	case Erased:
		return fmt.Sprintf("%s is erased: it was revision %d", entry, e.Revision)
	case Conflict:
		return write + ": rejected, " + e.describeConflict()
	}
	note := strings.TrimSpace(e.text + " " + entry)
	if e.cause == "" {
		return note
	}
	return note + ": " + Abbreviate(e.cause, maxText)
}

func (e *Event) describeConflict() string {
	switch {
	case e.Wanted == 0:
		return fmt.Sprintf("the key already has revision %d", e.Revision)
	case e.Revision == 0:
		return fmt.Sprintf("expected revision %d, but the key does not exist", e.Wanted)
	}
	return fmt.Sprintf("expected revision %d, but the newest is %d", e.Wanted, e.Revision)
}

// Abbreviate returns at most the first limit bytes of a string, as one line that is safe to print.
func Abbreviate(s string, limit int) string { return printable(s[:min(len(s), limit)], len(s)) }

// printable is Abbreviate for the start of a string that has size bytes.
func printable(start string, size int) string {
	suffix := ""
	if len(start) < size {
		suffix = fmt.Sprintf("... [%d bytes]", size)
		start = withoutCutRune(start)
	}
	if strings.ContainsFunc(start, func(r rune) bool { return r == utf8.RuneError || !strconv.IsPrint(r) }) {
		start = strconv.Quote(start)
	}
	return start + suffix
}

// withoutCutRune removes an incomplete character from the end of a string.
func withoutCutRune(s string) string {
	for i := max(0, len(s)-utf8.UTFMax); i < len(s); i++ {
		if !utf8.FullRuneInString(s[i:]) {
			return s[:i]
		}
	}
	return s
}
