package repository

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/testsize"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var lifeSteps = testsize.Scale(20, 40, 40)

// A life is a history in which the repository also loses files, is recovered from lagging copies,
// and is merged with them.
type life struct {
	*history
	copies     []*crashfs.FS        // earlier states of the target, of any branch
	abandoned  []*crashfs.FS        // the targets that forks have left, until they are merged
	archives   map[time.Time][]byte // of the points that have been compared with the model
	restorable []time.Time          // the points that could be restored after the previous event
}

type lifeEvent struct {
	name    string
	run     func(*life)
	isLossy bool // the event itself takes points away
}

var lifeEvents = []lifeEvent{
	{name: "pause", run: (*life).pause},
	{name: "deleted bucket", run: (*life).deleteBucket},
	{name: "restart", run: (*life).restart},
	{name: "power cut of the target", run: (*life).cutPower},
	{name: "restore", run: (*life).restore},
	{name: "fork", run: (*life).fork, isLossy: true},
	{name: "merge", run: (*life).merge},
	{name: "lost file", run: (*life).loseFile, isLossy: true},
	{name: "corrupt file", run: (*life).corruptFile, isLossy: true},
}

// After every event in the life of a repository:
//   - A point restores to the state that it has saved, or reports corruption.
//   - Every point that Verify accepts can be restored.
//   - No point within Keep is gone, unless the event itself has destroyed it.
func TestVerifiedPointsRestoreAndRecentOnesStay(t *testing.T) {
	counts := map[string]int{}
	for seed := range testsize.Scale[uint64](1, 4, 100) {
		synctest.Test(t, func(t *testing.T) { runLife(t, seed, counts) })
	}
	if testsize.IsQuick() { // one life lacks some events
		return
	}
	for _, event := range lifeEvents {
		assert.Positive(t, counts[event.name], event.name)
	}
	for _, outcome := range []string{"pruned points", "corrupt points", "rivals", "held spans"} {
		assert.Positive(t, counts[outcome], outcome)
	}
}

func runLife(t *testing.T, seed uint64, counts map[string]int) {
	h := &history{t: t, ctx: t.Context(), rng: rand.New(rand.NewPCG(seed, 2)), counts: counts,
		synced: true, target: crashfs.New(), now: model{}, states: map[int64]model{}}
	l := &life{history: h, archives: map[time.Time][]byte{}}
	l.mount(crashfs.New())
	l.openDB()
	l.restartWriter()
	var events []string
	defer func() {
		assert.NoError(t, l.w.Close())
		assert.NoError(t, l.db.Close())
		if t.Failed() {
			t.Logf("seed %d: %q", seed, events)
		}
	}()
	for range lifeSteps {
		event := lifeEvent{name: "save", run: (*life).saveChanges}
		if len(l.restorable) > 0 && l.rng.IntN(2) == 0 {
			event = lifeEvents[l.rng.IntN(len(lifeEvents))]
		}
		events = append(events, event.name)
		counts[event.name]++
		event.run(l)
		before := l.restorable
		l.restoreAll()
		l.checkReport()
		if !event.isLossy {
			l.checkKept(before)
		}
	}
}

func (l *life) saveChanges() {
	for range l.rng.IntN(8) {
		l.change()
	}
	time.Sleep(time.Duration(l.rng.IntN(6)) * time.Second)
	saved, err := l.attempt()
	require.NoError(l.t, err)
	require.NoError(l.t, l.check(saved.Time, l.now))
	l.copies = append(l.copies, l.target.Everything())
}

func (l *life) pause() {
	time.Sleep(historyKeep - 3*time.Second)
	l.saveChanges()
}

// deleteBucket deletes a bucket, which a later change creates again.
func (l *life) deleteBucket() {
	if l.now["a"] != nil {
		delete(l.now, "a")
		require.NoError(l.t, l.db.DeleteBucket(l.ctx, "a"))
	}
}

func (l *life) restart() {
	require.NoError(l.t, l.db.Close())
	l.openDB()
}

func (l *life) cutPower() {
	l.change()
	l.target.StopAt(l.someCall())
	_, _ = l.attempt() // it may have completed
	l.target = l.target.Mix(rand.New(rand.NewPCG(l.rng.Uint64(), 0)))
	l.restartWriter()
}

// restore replaces the database with any point.
func (l *life) restore() {
	at := l.restorable[l.rng.IntN(len(l.restorable))]
	disk, _, err := restoreTo(l.ctx, l.target, at)
	require.NoError(l.t, err)
	require.NoError(l.t, l.db.Close())
	l.mount(disk)
	l.now = l.states[at.Unix()].clone()
	l.openDB()
}

// fork continues the backup in a lagging copy.
func (l *life) fork() {
	l.saveChanges()
	l.abandoned = append(l.abandoned, l.target)
	lag := l.rng.IntN(min(len(l.copies), 6))
	l.target = l.copies[len(l.copies)-1-lag].Everything()
	l.restartWriter()
	l.saveChanges()
}

// merge uploads the repository to the abandoned targets, and continues the result.
func (l *life) merge() {
	for _, remote := range l.abandoned {
		local := &fixture{T: l.t, target: l.target}
		local.upload(remote)
		l.target = remote
	}
	l.abandoned = nil
	l.restartWriter()
}

func (l *life) someFile() string {
	names := filesOf(l.target, pointSuffix)
	return names[l.rng.IntN(len(names))]
}

// loseFile also restarts the Writer, which would otherwise notice the loss only at its next audit.
func (l *life) loseFile() {
	require.NoError(l.t, l.target.Remove(l.someFile()))
	l.restartWriter()
}

func (l *life) corruptFile() {
	edit(l.t, l.target, l.someFile(), func(data []byte) {
		inPieceOrFooter := []int{0, len(data) - 1}
		data[inPieceOrFooter[l.rng.IntN(2)]]++
	})
	l.restartWriter()
}

func (l *life) restoreAll() {
	points, err := allPoints(l.target)
	require.NoError(l.t, err)
	l.restorable = nil
	for _, e := range points {
		if err := l.comparePoint(e.time()); err != nil {
			require.ErrorIs(l.t, err, kv.ErrCorrupt)
			l.counts["corrupt points"]++
			continue
		}
		l.restorable = append(l.restorable, e.time())
	}
}

// comparePoint compares a point with the model. It unpacks the same archive only once.
func (l *life) comparePoint(at time.Time) error {
	p, err := open(l.ctx, l.target, repoDir, nil, at, nil)
	if err != nil {
		return err
	}
	defer p.Close()
	archive := make([]byte, p.Size())
	if _, err := io.ReadFull(p, archive); err != nil {
		return err
	}
	if bytes.Equal(archive, l.archives[at]) {
		return nil
	}
	if err := l.check(at, l.states[at.Unix()]); err != nil {
		return fmt.Errorf("restore %v: %w", at, err)
	}
	l.archives[at] = archive
	return nil
}

func (l *life) checkReport() {
	report, err := verify(l.ctx, l.target, repoDir, nil, nil)
	require.NoError(l.t, err)
	if !report.Rival.IsZero() {
		l.counts["rivals"]++
	}
	for _, span := range report.Spans {
		isOutside := func(at time.Time) bool { return at.Before(span.From) || at.After(span.To) }
		inside := slices.DeleteFunc(slices.Clone(l.restorable), isOutside)
		require.Contains(l.t, inside, span.From)
		require.Contains(l.t, inside, span.To)
		require.GreaterOrEqual(l.t, len(inside), span.Points) // other branches can add to them
		if len(span.Held) > 0 {
			l.counts["held spans"]++
		}
	}
}

func (l *life) checkKept(before []time.Time) {
	for _, at := range before {
		if !slices.Contains(l.restorable, at) {
			require.GreaterOrEqual(l.t, time.Since(at), historyKeep, "the point of %v is gone", at)
			l.counts["pruned points"]++
		}
	}
}
