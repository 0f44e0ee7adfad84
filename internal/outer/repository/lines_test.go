package repository

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/disk/format"
)

// An outline describes a chain that a test writes without a Writer. Its times are in minutes, and
// the test begins at minute outlineNow.
type outline struct {
	points                  string // such as "1@10 2@11", for number@time
	origin, previous, after int
	heldBelow               uint64
	db                      newestRevisions
	isCorrupt               bool
}

type newestRevisions map[string]uint64

const outlineNow = 1000

// outlineTime converts a minute of an outline. Zero means unknown in both units.
func outlineTime(minute int) int64 {
	if minute == 0 {
		return 0
	}
	return time.Date(2000, 1, 1, 0, minute-outlineNow, 0, 0, time.UTC).UnixNano() // synctest begins in 2000
}

func outlineMinute(t time.Time) int {
	if t.IsZero() {
		return 0
	}
	return outlineNow + int(t.Sub(time.Unix(0, outlineTime(outlineNow)))/time.Minute)
}

// draw writes chains. The parent of a point is the last preceding one with the previous number.
func (f *fixture) draw(outlines ...outline) {
	for _, s := range outlines {
		var c chain
		times := map[uint64]int64{}
		for i, point := range strings.Fields(s.points) {
			t := &trailer{heldBelow: s.heldBelow}
			var minute int
			_, err := fmt.Sscanf(point, "%d@%d", &t.number, &minute)
			require.NoError(f, err)
			t.nanos = outlineTime(minute)
			t.parentNanos = times[t.number-1]
			times[t.number] = t.nanos
			if i == 0 {
				c = chainIn(f.target, repoDir, t.id)
				require.NoError(f, f.target.MakeDir(c.dir))
				s.describeFullCopy(t)
				t.promise.keep = f.opts.Keep
			}
			data, err := t.encode()
			require.NoError(f, err)
			if s.isCorrupt {
				data[0]++
			}
			require.NoError(f, f.target.WriteFile(c.path(entry{id: t.id}), data))
		}
	}
}

func (s outline) describeFullCopy(t *trailer) {
	t.ancestry = ancestry{outlineTime(s.origin), outlineTime(s.previous), outlineTime(s.after)}
	for name, revision := range s.db {
		manifest := &format.Manifest{Bucket: name, Config: fmt.Appendf(nil, `{"description":"%d"}`, revision)}
		t.changes = append(t.changes, change{bucket: name, manifest: manifest, newest: revision})
	}
}

// The cases follow "The order of chains" in docs/internals/repository-format.md.
func TestChainsJoinTheSpecifiedLines(t *testing.T) {
	for name, c := range map[string]struct {
		want   string // the numbers of the chains of each line
		chains []outline
	}{
		"numbers overlap": {"[[1] [2]]", []outline{{points: "1@10 2@11"}, {points: "2@20"}}},
		"the first line has the greatest number": {"[[2] [1 5]]", []outline{
			{points: "1@10 2@11 3@12"}, {points: "2@20"}, {points: "5@30"}}},
		"the second line has the greatest number": {"[[1] [2 5]]", []outline{
			{points: "1@10 2@11"}, {points: "2@20 3@21"}, {points: "5@30"}}},
		"the first line is named": {"[[2] [1 5]]", []outline{
			{points: "1@10 2@11"}, {points: "2@20 3@21"}, {points: "5@30", previous: 10, after: 11}}},
		"the second line is named": {"[[1] [2 5]]", []outline{
			{points: "1@10 2@11 3@12"}, {points: "2@20"}, {points: "5@30", previous: 20, after: 20}}},
		"the later origin is unknown": {"[[1 2]]", []outline{{points: "1@10", origin: 10}, {points: "2@20"}}},
		"a new origin holds the line": {"[[1 3]]", []outline{
			{points: "1@10 2@11", origin: 10}, {points: "3@30", origin: 20, previous: 20, after: 20, heldBelow: 3}}},
		"a new origin has no previous chain": {"[[1] [3]]", []outline{
			{points: "1@10 2@11", origin: 10}, {points: "3@30", origin: 30, heldBelow: 3}}},
		"a new origin is not after the line": {"[[1] [3]]", []outline{
			{points: "1@10 2@20", origin: 10}, {points: "3@30", origin: 20, previous: 20, after: 20, heldBelow: 3}}},
		"the time goes back, and the database continues": {"[[1 2]]", []outline{
			{points: "1@20", db: newestRevisions{"a": 1}}, {points: "2@10", db: newestRevisions{"a": 2}}}},
		"the time goes back after an empty database": {"[[1 2]]", []outline{
			{points: "1@20"}, {points: "2@10", db: newestRevisions{"a": 1}}}},
		"the time goes back after a corrupt chain": {"[[1 2]]", []outline{{points: "1@20", isCorrupt: true}, {points: "2@10"}}},
		"the time goes back, and another database holds the line": {"[[1 2]]", []outline{
			{points: "1@20", db: newestRevisions{"a": 1}}, {points: "2@10", db: newestRevisions{"b": 1}, heldBelow: 2}}},
		"the time goes back, and another database holds less": {"[[2] [1]]", []outline{
			{points: "1@20", db: newestRevisions{"a": 1}}, {points: "2@10", db: newestRevisions{"b": 1}, heldBelow: 1}}},
		"the line is ahead":             {"[[1 5]]", []outline{{points: "1@1020"}, {points: "5@10"}}},
		"both chains are in the future": {"[[5] [1]]", []outline{{points: "1@1020"}, {points: "5@1010"}}},
	} {
		inProcess(t, func(f *fixture) {
			f.draw(c.chains...)
			lines, err := readLines(f.Context(), f.chains(), lister{})
			require.NoError(f, err, name)
			numbers := make([][]uint64, len(lines))
			for i, l := range lines {
				for _, member := range l {
					numbers[i] = append(numbers[i], member.number)
				}
			}
			assert.Equal(f, c.want, fmt.Sprint(numbers), name)
		})
	}
}

// The cases follow "The newest point" in docs/internals/repository-format.md.
func TestOpenChoosesTheSpecifiedNewestPoint(t *testing.T) {
	for name, c := range map[string]struct {
		chains                  []outline
		newest, rival, replaced int
		isInDoubt               bool
	}{
		"an old fork":                    {newest: 13, chains: []outline{{points: "1@10 2@11 2@12 3@13"}}},
		"a later fork with fewer points": {newest: 21, rival: 13, chains: []outline{{points: "1@10 2@11 3@12 4@13 2@20 3@21"}}},
		"a fork after another line": {newest: 30, rival: 20, chains: []outline{
			{points: "1@10 2@11 3@12 2@30"}, {points: "1@20"}}},
		"a clock that was set back twice": {newest: 10, rival: 30, chains: []outline{{points: "1@30 2@20 3@10"}}},
		"a replaced database": {newest: 30, replaced: 21, chains: []outline{
			{points: "1@10"}, {points: "2@20 3@21"}, {points: "4@30", heldBelow: 4}}},
		"a new repository that lacks a bucket": {isInDoubt: true, chains: []outline{
			{points: "1@10 2@11", db: newestRevisions{"a": 1, "b": 1}}, {points: "1@20", db: newestRevisions{"a": 1}}}},
		"more revisions than a greater number": {newest: 20, rival: 10, chains: []outline{
			{points: "1@20", db: newestRevisions{"a": 2}}, {points: "5@10", db: newestRevisions{"a": 1}}}},
		"more revisions than a greater number that holds them": {isInDoubt: true, chains: []outline{
			{points: "1@20", db: newestRevisions{"a": 2}}, {points: "5@10", db: newestRevisions{"a": 1}, heldBelow: 5}}},
	} {
		inProcess(t, func(f *fixture) {
			f.draw(c.chains...)
			p, err := open(f.Context(), f.target, repoDir, nil, newest, nil)
			if c.isInDoubt {
				assert.ErrorAs(f, err, new(*OrderError), name)
				return
			}
			require.NoError(f, err, name)
			defer p.Close()
			assert.Equal(f, c.newest, outlineMinute(p.Time), name)
			assert.Equal(f, c.rival, outlineMinute(p.Rival), name)
			assert.Equal(f, c.replaced, outlineMinute(p.Replaced), name)
		})
	}
}
