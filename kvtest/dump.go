package kvtest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/revkv/kv"
)

// Dump returns all retained revisions of a bucket as text, one line for each revision in ascending
// order. Use it in failure messages and golden files, and to compare buckets with [Diff].
//
//	1 color=red
//	3 motto="two words"
//	4 color DELETE
//	5 photo=[48213 bytes, sha256 5e884898da280471]
//
// Times are omitted, so the same writes give the same text. Values are quoted unless they consist
// of letters, digits and - _ . / : > * only. x*50 stands for the letter x repeated 50 times. Long
// values are replaced by their length and hash.
func Dump(ctx context.Context, b *kv.Bucket) (string, error) {
	entries, err := keptRevisions(ctx, b)
	if err != nil {
		return "", fmt.Errorf("kvtest: dump bucket %q: %w", b.Name(), err)
	}
	var text strings.Builder
	for i := range entries {
		text.WriteString(dumpLine(&entries[i]) + "\n")
	}
	return text.String(), nil
}

// longValue is the length of the shortest value that a dump replaces by its hash.
const longValue = 200

func dumpLine(e *kv.Entry) string {
	if len(e.Value) < longValue {
		return EntryLine(*e)
	}
	hash := sha256.Sum256(e.Value)
	return fmt.Sprintf("%d %s=[%d bytes, sha256 %x]", e.Revision, e.Key, len(e.Value), hash[:8])
}

// Diff compares two dumps. It returns the different lines in order of revision, with '-' for lines
// of a and '+' for lines of b. If the dumps are equal, the result is empty.
//
//	-4 color=green
//	+4 color=blue
//	+5 size DELETE
func Diff(a, b string) string {
	diff := append(linesOnlyIn("-", a, b), linesOnlyIn("+", b, a)...)
	slices.SortStableFunc(diff, func(x, y string) int {
		return cmp.Compare(revisionOf(x[1:]), revisionOf(y[1:])) // after the sign
	})
	return strings.Join(diff, "")
}

// linesOnlyIn returns the lines of text that other does not contain, each prefixed with sign.
func linesOnlyIn(sign, text, other string) (lines []string) {
	have := map[string]bool{}
	for l := range strings.Lines(other) {
		have[strings.TrimSuffix(l, "\n")] = true
	}
	for l := range strings.Lines(text) {
		l = strings.TrimSuffix(l, "\n")
		if !have[l] {
			lines = append(lines, sign+l+"\n")
		}
	}
	return lines
}

// revisionOf returns the number at the beginning of a line, or 0.
func revisionOf(line string) (revision uint64) {
	_, _ = fmt.Sscan(line, &revision)
	return revision
}

// keptRevisions returns all revisions that a bucket keeps, in ascending order.
func keptRevisions(ctx context.Context, b *kv.Bucket) (entries []kv.Entry, err error) {
	w, err := b.Watch(ctx, ">", kv.IncludeHistory())
	if err != nil {
		return nil, err
	}
	defer w.Stop()
	for e, err := range w.Events(ctx) {
		if err != nil {
			return nil, err
		}
		if e.CaughtUp {
			break
		}
		entries = append(entries, e.Entry)
	}
	return entries, nil
}
