package proof

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// This file checks the recovery from a crash.

// A crash is a moment of a run at which the power fails or the process exits.
type crash struct {
	recording
	policy   syncPolicy
	call     crashfs.Call // the next one
	now      time.Time
	disk     *crashfs.FS
	from, to int // the recovered database must be in one of these states
	floor    int // the oldest state whose logs a power cut may leave under a weak policy

	lateMarkers bool // limit markers may have been written later than in the model
}

// crash returns a crash at this moment. A write that readers see must be durable.
func (r *diskRun) crash(call crashfs.Call) crash {
	from, floor := r.position()
	c := crash{
		recording: r.recording,
		policy:    r.policy,
		call:      call,
		now:       time.Now(),
		from:      from,
		floor:     floor,
	}
	if r.showsWrite(c.from) {
		c.from++
	}
	if r.policy.every > 0 {
		syncedUntil := c.now.Add(-r.policy.every)
		for c.floor < c.from && r.states[c.floor+1].now.Before(syncedUntil) {
			c.floor++
		}
	}
	c.disk = r.disk.Everything()
	at, _ := r.position() // the run may have continued
	c.to = min(at+1, len(r.steps))
	return c
}

// showsWrite reports whether readers see the write of the step in progress.
func (r *diskRun) showsWrite(at int) bool {
	if r.place == nil || r.overlapCompaction || r.policy.weak {
		return false
	}
	if at == len(r.steps) || !slices.Contains(writes, r.steps[at].Op.Do) || r.mayLoad(at) {
		return false
	}
	name := r.steps[at].Op.Bucket
	seen := bucketContents(r.place, name)
	return seen != bucketContents(r.states[at], name) && seen == bucketContents(r.states[at+1], name)
}

// mayLoad reports whether a step is the first write to its bucket since a reopen. A load can call
// the disk, and a read during that call would wait for the load forever. With LoadOnDemand, any read
// after a reopen can load keys, which waits for the write that has called the disk.
func (r *recording) mayLoad(at int) bool {
	for _, earlier := range slices.Backward(r.steps[:at]) {
		if earlier.Op.Do == "reopen" {
			return true
		}
		if !loadsOnDemand && earlier.Op.Bucket == r.steps[at].Op.Bucket && slices.Contains(writes, earlier.Op.Do) {
			return false
		}
	}
	return false
}

// A crashImage is a disk as a crash may leave it.
type crashImage struct {
	description string
	disk        *crashfs.FS
	powerCut    bool // false if only the process has exited
}

// crashImages returns one image of each kind.
func crashImages(disk *crashfs.FS, rng *rand.Rand) []crashImage {
	return []crashImage{
		{"the process has exited", disk.Everything(), false},
		{"a power cut has left only what is durable", disk.Strict(), true},
		{"a power cut has left some of the other writes", disk.Mix(rng), true},
	}
}

// check opens the disk as the crash may leave it, and returns an error if the contents are wrong.
func (c *crash) check() error {
	rng := rand.New(rand.NewPCG(uint64(c.call.N), 0))
	for _, image := range crashImages(c.disk, rng) {
		if err := c.checkRecovery(image.disk, image.powerCut, rng); err != nil {
			return fmt.Errorf("%s: %w", image.description, err)
		}
	}
	for range 8 {
		if err := c.checkContents(c.disk.Mix(rng), true); err != nil {
			return fmt.Errorf("a power cut has left some of the other writes: %w", err)
		}
	}
	return nil
}

// checkContents opens a disk and checks the contents.
func (c *crash) checkContents(disk *crashfs.FS, powerCut bool) error {
	p, err := c.policy.open(disk)
	if err != nil {
		return err
	}
	return errors.Join(c.checkAllowed(probe(p), powerCut), p.DB().Close())
}

// checkRecovery is like checkContents, but continues to write. It then checks a second crash:
// during Open, after Open, and after the writes.
func (c *crash) checkRecovery(disk *crashfs.FS, powerCut bool, rng *rand.Rand) (err error) {
	var p *filePlace
	capture := func(crashfs.Call) []crashImage { return crashImages(disk, rng) }
	duringOpen := sampleCalls(disk, 1, rng, capture, func() { p, err = c.policy.open(disk) })
	if err != nil {
		return err
	}
	opened := disk.Mix(rng)
	found := probe(p)
	if err := c.checkAllowed(found, powerCut); err != nil {
		return err
	}
	for _, name := range []string{"", otherBucket} {
		answer := p.Do(kvtest.Op{Do: "create-or-update-bucket", Bucket: name})
		if answer != "ok" {
			return errors.New(answer)
		}
	}
	written := disk.Mix(rng)
	after := probe(p)
	if err := p.DB().Close(); err != nil {
		return err
	}
	for _, image := range slices.Concat(duringOpen...) {
		if err := c.checkContents(image.disk, powerCut || image.powerCut); err != nil {
			return fmt.Errorf("second crash during opening: %s: %w", image.description, err)
		}
	}
	if err := c.openWithFault(opened, rng); err != nil {
		return fmt.Errorf("fault during opening after a second power cut: %w", err)
	}
	if err := c.checkEqual(opened, found); err != nil {
		return fmt.Errorf("second power cut after opening: %w", err)
	}
	if c.policy.weak {
		return nil
	}
	if err := c.checkEqual(written, after); err != nil {
		return fmt.Errorf("second power cut after writing: %w", err)
	}
	return nil
}

// openWithFault opens a disk while one of its calls fails, and closes it.
func (c *crash) openWithFault(disk *crashfs.FS, rng *rand.Rand) error {
	const callsOfOpen = 80 // approximately
	n := 1 + rng.IntN(callsOfOpen)
	disk.Fail(n, syscall.EIO)
	p, err := c.policy.open(disk)
	if err == nil {
		err = p.DB().Close() // compaction may have failed
	}
	disk.Fail(n, nil)
	if open := disk.Unclosed(); len(open) > 0 {
		return fmt.Errorf("%w, and these files are not closed: %v", err, open)
	}
	if errors.Is(err, syscall.EIO) {
		return nil
	}
	return err
}

// checkEqual returns an error unless a disk has these contents.
func (c *crash) checkEqual(disk *crashfs.FS, want string) error {
	p, err := c.policy.open(disk)
	if err != nil {
		return err
	}
	found := probe(p)
	if found != want {
		return errors.New(difference(found, want))
	}
	return p.DB().Close()
}

// probe returns the contents of each bucket. It also writes to each bucket and includes the result,
// which reveals the newest revision even if that is not kept.
func probe(p kvtest.Place) (text string) {
	for _, name := range bucketNames(p) {
		text += probeBucket(p, name)
	}
	return text
}

func probeBucket(p kvtest.Place, bucket string) string {
	contents := bucketContents(p, bucket)
	purge := []kvtest.Op{{Do: "purge", Key: "next"}} // a full bucket accepts it too
	revision := p.Do(kvtest.Op{Do: "apply", Bucket: bucket, Batch: purge})
	return contents + fmt.Sprintln("next", revision)
}

// contents returns the expected result of probe for a state.
func (c *crash) contents(state int) string {
	return c.normalize(probe(c.afterOpen(c.states[state])))
}

var markerTimes = regexp.MustCompile(` PURGE created=\S+ expires=\S+`)

// normalize removes the times of limit markers from contents if they can be late.
func (c *crash) normalize(contents string) string {
	if c.lateMarkers {
		return markerTimes.ReplaceAllString(contents, " PURGE")
	}
	return contents
}

// afterOpen returns a state after opening, when revisions have expired.
func (c *crash) afterOpen(m *Model) *Model {
	m = m.Clone()
	m.expireAt(c.now)
	return m
}

// checkAllowed returns an error if the crash cannot leave these contents.
func (c *crash) checkAllowed(found string, powerCut bool) error {
	found = c.normalize(found)
	var allowed []string
	for i := c.from; i <= c.to; i++ {
		want := c.contents(i)
		if found == want || powerCut && c.policy.weak && c.isLogPrefix(found, i) {
			return nil
		}
		allowed = append(allowed, want)
	}
	return errors.New(difference(found, allowed...))
}

// isLogPrefix reports whether found is a state in which each bucket may have lost the end of its
// log. The buckets and their configurations are always durable.
func (c *crash) isLogPrefix(found string, state int) bool {
	for _, name := range slices.Sorted(maps.Keys(c.states[state].buckets)) {
		rest, ok := c.cutBucket(found, state, name)
		if !ok {
			return false
		}
		found = rest
	}
	return found == ""
}

// cutBucket removes the contents of a bucket from the start of found. It is not ok unless they are
// those of a state from c.floor to newest.
func (c *crash) cutBucket(found string, newest int, name string) (rest string, ok bool) {
	cfg := c.states[newest].buckets[name].cfg
	for state := newest; state >= c.floor; state-- {
		m := c.states[state].Clone()
		existed := m.buckets[name] != nil
		if !existed { // a bucket that was imported may have lost everything
			m.buckets[name] = &bucket{keys: map[string][]revision{}}
		}
		m.buckets[name].configure(c.now, cfg)
		want := c.normalize(probeBucket(c.afterOpen(m), name))
		rest, ok = strings.CutPrefix(found, want)
		if ok || !existed {
			break
		}
	}
	return rest, ok
}
