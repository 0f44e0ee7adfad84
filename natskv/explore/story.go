package explore

import (
	"cmp"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A storyLine is a line of the story, or the place of a fault among them.
type storyLine struct {
	at      time.Duration
	text    string
	isFault bool
}

func (l storyLine) String() string { return fmt.Sprintf("%8.3fs  %s", l.at.Seconds(), l.text) }

// addLine adds a line to the story, unless the same line was added since the last successful write.
func (r *run) addLine(line string, write bool) { r.addLineOf("", line, write) }

// addLineOf is addLine, but adds equal lines of different callers.
func (r *run) addLineOf(caller, line string, write bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if write {
		clear(r.printed)
	}
	if r.finished || r.failure != "" || r.printed[caller+line] {
		return
	}
	r.printed[caller+line] = true
	l := storyLine{at: time.Since(r.start), text: line}
	r.lines = append(r.lines, l)
	if r.live {
		fmt.Fprintln(os.Stderr, l)
	}
}

// story returns the lines, the expiries and the failure.
func (r *run) story() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := append(r.lifetimes.expiryLines(), r.lines...) // no call of the same instant sees an expired key
	slices.SortStableFunc(lines, func(a, b storyLine) int { return cmp.Compare(a.at, b.at) })
	return r.format(lines)
}

// length returns the number of lines by which the shortest story is chosen. Expiries do not count.
func (r *run) length() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return strings.Count(r.format(r.lines), "\n")
}

// format joins lines and the failure. Of similar lines in a long story, it shows the first and the
// last before and after each fault. The caller holds mu.
func (r *run) format(lines []storyLine) string {
	const long = 20
	var all, short, section []string
	for _, l := range lines {
		switch {
		case r.failure != "" && l.at > r.endedAt:
		case l.isFault:
			short = append(short, elide(section)...)
			section = nil
		default:
			all = append(all, l.String())
			section = append(section, all[len(all)-1])
		}
	}
	if len(all) > long {
		all = append(short, elide(section)...)
	}
	return strings.Join(append(all, "FAILED: "+r.failure), "\n")
}

var digits = regexp.MustCompile(`[0-9]+`)

// elide keeps only the first and the last of the lines that differ only in numbers.
func elide(lines []string) []string {
	first, last := map[string]int{}, map[string]int{}
	similar := make([]string, len(lines))
	for i, l := range lines {
		_, text, _ := strings.Cut(l, "s  ")
		similar[i] = digits.ReplaceAllString(text, "0")
		last[similar[i]] = i
		if _, ok := first[similar[i]]; !ok {
			first[similar[i]] = i
		}
	}
	const dots = "           ..."
	var kept []string
	for i, l := range lines {
		switch {
		case i == first[similar[i]], i == last[similar[i]]:
			kept = append(kept, l)
		case kept[len(kept)-1] != dots:
			kept = append(kept, dots)
		}
	}
	return kept
}
