package repository

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A point stays for the Keep with which it was saved. If a later writer pruned by its own Keep, one
// mistyped command would remove a month of points. So each full copy records a promise, and a writer
// with a shorter Keep follows that promise instead, both to prune and to end its chain.
//
// Suppose that Keep drops from 30 days to one hour. The present chain lives on until it is 30 days
// old. The next chain records one hour, and that the earlier chains need 30 more days. After those,
// the repository shrinks. It never takes more space than with the longer Keep, whereas a chain for
// each hour would pile up behind the old ones, because pruning removes only the first chains.

// A promise says how long the points up to the end of a chain stay. It is zero if the full copy has
// recorded none.
type promise struct {
	keep time.Duration // for the points of the chain

	// The points of earlier chains have a longer duration, which applies up to an age.
	earlier, until time.Duration
}

// at returns the longest duration that is promised to a point at an age of the repository.
func (p promise) at(age time.Duration) time.Duration {
	if age < p.until {
		return max(p.keep, p.earlier)
	}
	return p.keep
}

// retention returns how long points stay: Keep, or longer if that was promised.
func (w *Writer) retention() time.Duration { return w.retentionAt(w.age()) }

func (w *Writer) retentionAt(age time.Duration) time.Duration {
	if w.Shorten {
		return w.Keep
	}
	return max(w.Keep, w.state.promise.at(age))
}

// promiseIsOutdated reports whether the chain would let the next writer remove the new points too
// early, or keep those that Shorten gives up.
func (w *Writer) promiseIsOutdated() bool {
	p := w.state.promise
	return p.keep < w.Keep || w.Shorten && p.at(w.age()) > w.Keep
}

// nextPromise returns the promise of a chain that begins at an age.
func (w *Writer) nextPromise(age time.Duration) promise {
	next, previous := promise{keep: w.Keep}, w.state.promise
	if w.Shorten || previous.at(age) <= w.Keep {
		return next
	}
	next.earlier = previous.at(age)
	next.until = previous.until
	if previous.keep > w.Keep {
		next.until = max(next.until, age+min(previous.keep, math.MaxInt64-age))
	}
	return next
}

// fields returns the fields by the prefixes that name them beside the ancestry.
func (p *promise) fields() map[string]*time.Duration {
	return map[string]*time.Duration{"keep_": &p.keep, "earlier_": &p.earlier, "until_": &p.until}
}

func (p promise) encode() (names []string) {
	for prefix, d := range p.fields() {
		if *d != 0 {
			names = append(names, fmt.Sprint(prefix, int64(*d)))
		}
	}
	slices.Sort(names)
	return names
}

func decodePromise(names []string) (p promise) {
	for _, name := range names {
		for prefix, d := range p.fields() {
			if digits, found := strings.CutPrefix(name, prefix); found {
				nanos, _ := strconv.ParseInt(digits, 10, 64) // a malformed name promises nothing
				*d = time.Duration(nanos)
			}
		}
	}
	return p
}
