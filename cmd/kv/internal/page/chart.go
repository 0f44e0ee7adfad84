package page

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	repo "github.com/revkv/kv/internal/outer/repository"
)

// chartBars is the number of bars that a period is divided into.
const chartBars = 60

// A chart has the number of writes to a bucket over time. A bar lies between two of its edges.
type chart struct {
	Edges      []edge `json:"edges"`
	FromBackup bool   `json:"from_backup"`       // otherwise it counts the revisions that the bucket keeps
	Points     bool   `json:"points,omitempty"`  // each bar is one point
	Whole      bool   `json:"whole,omitempty"`   // there is nothing before or after the edges
	Problem    string `json:"problem,omitempty"` // why bars may be wrong
}

// An edge is the end of a bar, and the beginning of the next one.
type edge struct {
	Time int64 `json:"time"` // in microseconds since 1970, which a number of JavaScript can hold
	// Moment selects the state at the edge in a rollback: the time of a point, or else a revision.
	Moment   string `json:"moment"`
	Writes   uint64 `json:"writes"`             // since the previous edge
	Restarts bool   `json:"restarts,omitempty"` // the bucket was deleted or restored, so Writes is unknown
}

// chart returns the writes between the times "from" and "to", which are like edge.Time and optional.
// They are those in the repository, unless there is none or the request has the parameter "history".
func (s *Server) chart(r *request) (any, error) {
	if s.Backup != nil && s.Backup.HasPoints() && !r.Has("history") {
		c, err := r.chartOfBackup(s.Backup)
		if err != nil {
			return nil, copies.RepositoryError(s.Backup.Name, err)
		}
		return c, nil
	}
	return r.chartOfHistory()
}

func (r *request) chartOfBackup(b *copies.ReusableBackup) (chart, error) {
	c := chart{Edges: []edge{}, FromBackup: true}
	timeline, err := repo.ReadTimeline(r.Context(), b.Name, b.Keys)
	if err != nil || len(timeline.Times) == 0 {
		return c, err
	}
	times := make([]int64, len(timeline.Times))
	for i, t := range timeline.Times {
		times[i] = t.UnixMicro()
	}
	from, to := r.period(times)
	first, last := lastUpTo(times, from), lastUpTo(times, to-1)+1
	c.Points = last-first <= chartBars
	ends := divide(from, to)
	if c.Points {
		const margin = 2 // idle periods have few points, so a burst could fill the chart
		first = max(first-margin, 0)
		last = min(last+margin, len(times)-1)
		ends = times[first : last+1]
	}
	c.Whole = ends[0] == times[0] && ends[len(ends)-1] == times[len(times)-1]
	indexes := make([]int, len(ends))
	for i, end := range ends {
		indexes[i] = lastUpTo(times, end)
	}
	samples, err := timeline.Sample(r.Context(), r.bucket.Name(), indexes)
	if err != nil {
		return c, err
	}
	recreations, err := timeline.Recreations(r.Context(), r.bucket.Name(), samples)
	if err != nil {
		return c, err
	}
	if timeline.Damage != nil {
		c.Problem = fmt.Sprintf("Some points cannot be read: %v", timeline.Damage)
	}
	var previous repo.Sample
	for i, sample := range samples {
		isMoved := sample.Index != indexes[i]
		if sample.Index < 0 || isMoved && sample == previous {
			continue
		}
		e := edge{Time: ends[i], Moment: timeline.Times[sample.Index].Format(repo.TimeLayout)}
		if isMoved {
			e.Time = times[sample.Index]
		}
		isRecreated := slices.ContainsFunc(recreations, func(at int) bool { return previous.Index < at && at <= sample.Index })
		e.Restarts = sample.Revision < previous.Revision || isRecreated && previous.Revision > 0
		if len(c.Edges) > 0 && !e.Restarts {
			e.Writes = sample.Revision - previous.Revision
		}
		c.Edges = append(c.Edges, e)
		previous = sample
	}
	return c, nil
}

func (r *request) chartOfHistory() (chart, error) {
	var times []int64
	var revisions []uint64
	for e, err := range r.bucket.Watch(r.Context(), backend.Watch{Pattern: ">", From: 1, MetaOnly: true}) {
		if err != nil {
			return chart{}, err
		}
		if len(times) == 0 { // the state before the first write
			times = append(times, e.Created.UnixMicro()-1)
			revisions = append(revisions, e.Revision-1)
		}
		times = append(times, max(e.Created.UnixMicro(), times[len(times)-1])) // the clock can have been set back
		revisions = append(revisions, e.Revision)
	}
	c := chart{Edges: []edge{}}
	if len(times) == 0 {
		return c, nil
	}
	from, to := r.period(times)
	c.Whole = from == times[0] && to == times[len(times)-1]
	previous := lastUpTo(times, from)
	for _, end := range divide(from, to) {
		i := lastUpTo(times, end)
		c.Edges = append(c.Edges, edge{Time: end, Moment: strconv.FormatUint(revisions[i], 10), Writes: uint64(i - previous)})
		previous = i
	}
	return c, nil
}

// period returns the part of some ascending times that "from" and "to" select, or else all of them.
func (r *request) period(times []int64) (from, to int64) {
	first, last := times[0], times[len(times)-1]
	from = max(first, int64(min(r.from, math.MaxInt64)))
	to = min(last, int64(min(r.to, math.MaxInt64)))
	if from >= to {
		return first, last
	}
	return from, to
}

// divide returns the edges of at most chartBars bars. Long bars cover whole seconds, so that each has
// the same number of points.
func divide(from, to int64) (edges []int64) {
	const second = int64(time.Second / time.Microsecond)
	step := (to - from + chartBars - 1) / chartBars
	if step > second {
		step = (step + second - 1) / second * second
	}
	for next := from; next < to; next += step {
		edges = append(edges, next)
	}
	return append(edges, to)
}

// lastUpTo returns the index of the last of some ascending times that is not after t, or -1.
func lastUpTo(times []int64, t int64) int {
	after, _ := slices.BinarySearch(times, t+1)
	return after - 1
}
