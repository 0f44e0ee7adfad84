package explore

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"
)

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
	r.lines = append(r.lines, fmt.Sprintf("%8.3fs  %s", time.Since(r.start).Seconds(), line))
	if r.live {
		fmt.Fprintln(os.Stderr, r.lines[len(r.lines)-1])
	}
}

// story returns the lines and the failure. Of similar lines in a long story, it shows the first and
// the last before and after each fault.
func (r *run) story() string {
	const long = 20
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := slices.Clone(r.lines)
	if len(lines) > long {
		lines = nil
		next := 0
		for _, end := range append(slices.Clone(r.faultLines), len(r.lines)) {
			lines = append(lines, elide(r.lines[next:end])...)
			next = end
		}
	}
	return strings.Join(append(lines, "FAILED: "+r.failure), "\n")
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
