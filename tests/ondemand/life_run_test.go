package ondemand_test

import (
	"context"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
)

const callInterval = time.Millisecond

// A plan is the outline of a run.
type plan struct {
	calls                   int
	onDemand, durable       bool
	reconfigures            bool // in its first call
	isLong                  bool // its lookups can cost so much that it loads the bucket
	crashes, crashesInACall bool
	cutsPower               bool // otherwise a crash is a kill
}

func (l *life) planRun(number int) plan {
	const reconfigureEvery, longRunNumber, longRunCalls = 12, 10, 200
	oneIn := func(n int) bool { return l.plans.IntN(n) == 0 }
	p := plan{
		calls:          pick(l, 1, 1, 2, 3, 5, 10, 30),
		onDemand:       !oneIn(10),
		durable:        oneIn(2) && l.dir.isSimulated(),
		reconfigures:   (number+1)%reconfigureEvery == 0,
		isLong:         l.calm && number == longRunNumber,
		crashes:        oneIn(crashOdds) && l.dir.canCopyWhileOpen(),
		crashesInACall: oneIn(interruptionOdds) && l.dir.isSimulated(),
	}
	p.cutsPower = oneIn(2) && p.durable
	if p.isLong {
		p.calls = longRunCalls
	} else if l.calm {
		p.calls = pick(l, 1, 2, 2, 3, 8)
	}
	return p
}

// A run is one program of a life.
type run struct {
	*life
	plan
	writer, twin         *handle
	watcher, twinWatcher *kv.Watcher // or nil
}

func (l *life) run(number int) {
	r, slept := &run{life: l, plan: l.planRun(number)}, l.sleepAtTimes()
	l.note("run %d: %+v, %+v", number, r.plan, l.memory.Config())
	twinDir := l.copyOf(l.dir)
	defer twinDir.remove()
	r.start(twinDir)
	if slept && l.memory.Config().LimitMarkerTTL > 0 { // memory has written its markers earlier
		l.adopt(r.twin)
	}
	if l.oneIn(3) {
		r.watch()
	}
	for i := range r.calls {
		if r.crashesInACall && i == r.calls-1 {
			r.interruptCall(i)
			return
		}
		r.compare(r.nextCall(i))
		r.betweenCalls(i)
	}
	r.end()
	l.checkReaders(!r.crashes, twinDir)
	l.checkFiles(!r.crashes)
}

func (l *life) sleepAtTimes() (slept bool) {
	if !l.timed || !l.oneIn(4) {
		return false
	}
	pause := pick(l, time.Second, time.Minute, time.Hour)
	if pause > time.Second {
		l.dropFollower() // it would poll all the time
	}
	l.note("%v pass", pause)
	pass(pause)
	return true
}

func (r *run) start(twinDir directory) {
	opts := []kv.OpenOption{kv.SyncNever()}
	if r.durable {
		opts = []kv.OpenOption{kv.SyncAlways()}
	}
	r.twin = r.open(kv.Open, twinDir, opts...)
	if r.onDemand {
		opts = append(opts, kv.LoadOnDemand())
	}
	db := r.openDB(kv.Open, r.dir, opts...)
	r.writer = &handle{apitest.NewBucket(r.t, db, r.memory.Config()), db} // fails if the stored configuration differs
}

// watch starts the same watcher in the writer and in the twin.
func (r *run) watch() {
	kind, opts := pickOption(r.life, map[string]kv.WatchOption{
		"UpdatesOnly": kv.UpdatesOnly(), "Resume": kv.Resume(r.position), "EveryRevision": kv.EveryRevision(1 << 20),
		"ResumeFromRevision": kv.ResumeFromRevision(1 + r.Uint64N(r.status().Newest+1)),
	})
	pattern := firstToken(r.key()) + ".>"
	r.note("  Watch %s %s", pattern, kind)
	var got, want error
	r.watcher, got = r.writer.Watch(r.t.Context(), pattern, opts...)
	r.twinWatcher, want = r.twin.Watch(r.t.Context(), pattern, opts...)
	r.requireSame("Watch, in the writer and in the twin", show(got), show(want))
}

// drain returns the events that a watcher has received.
func (l *life) drain(w *kv.Watcher) (text string) {
	for {
		soon, cancel := context.WithTimeout(l.t.Context(), time.Nanosecond)
		e, err := w.Next(soon)
		cancel()
		text += show(e.Entry, e.CaughtUp, e.Gone, err)
		if err != nil {
			return text
		}
	}
}

// compare makes a call in the writer, in the twin and in memory.
func (r *run) compare(c call) {
	r.note("  %s", c.name)
	r.count("call before a load", r.writer.isPartial())
	var witness *handle // it has not loaded the keys that the call removes
	if c.is(manySteps) {
		witness = r.openLive()
	}
	got := r.doWithFailedRead(c, r.writer)
	r.requireSame(c.name+", in the writer and in the twin", got, c.do(r.twin))
	if c.is(undoes) {
		r.undoInMemory(c, got)
	} else {
		r.agree(c, "the writer", got)
	}

	if c.is(replaces) {
		r.dropFollower()
		r.position, r.watcher = "", nil
	}
	if r.watcher != nil {
		r.requireSame("the events, in the writer and in the twin", r.drain(r.watcher), r.drain(r.twinWatcher))
	}
	if witness != nil {
		for _, c := range []call{r.history(c.key), r.sizes()}[:1+r.IntN(2)] {
			r.agree(c, "a Live reader that was opened before the call", c.do(witness))
		}
		r.close(witness)
	}
	if r.oneIn(2) { // no time has passed in which it could poll
		r.askFollower(pick(r.life, r.history(c.key), r.read()))
	}
}

// undoInMemory keeps memory in step, although it may know more or less of the past than the writer.
func (r *run) undoInMemory(c call, got string) {
	if strings.Contains(got, trimmedMark) {
		return
	}
	want := c.do(r.memory)
	if strings.Contains(want, trimmedMark) {
		r.adopt(r.twin)
		return
	}
	r.requireSame(c.name+", in the writer and in memory", got, want)
}

// adopt replaces the bucket in memory with that of another database.
func (l *life) adopt(from *handle) { l.reimport(l.export(from)).do(l.memory) }

// betweenCalls lets readers and faults act during a run.
func (r *run) betweenCalls(i int) {
	pass(callInterval)
	if r.follower == nil && r.oneIn(5) {
		r.follower = r.openLive()
	}
	if r.oneIn(2) {
		r.askFollower(r.question())
	}
	if i%4 == 3 && r.oneIn(4) {
		snapshot := r.open(kv.OpenReadOnly, r.dir, kv.LoadOnDemand())
		r.askSome(3, "a snapshot during a run", snapshot, nil)
		r.close(snapshot)
	}
	if r.oneIn(earlyDamageOdds) {
		r.damageTable()
	}
}

// end closes the writer, which may crash before or during Close.
func (r *run) end() {
	if r.isLong || !r.calm && r.oneIn(10) {
		r.ask(r.sizes(), "the writer", r.writer, nil)
		r.askFollower(r.sizes())
	}
	if r.oneIn(6) {
		r.position = r.writer.Position(r.status().Newest)
	}
	r.count("run without a load", r.writer.isPartial())
	if r.crashes {
		r.crashDuring(func() { r.close(r.writer) })
	} else {
		r.close(r.writer)
	}
	r.close(r.twin)
	dropsLoaded, dropsAny := r.oneIn(3), r.oneIn(15)
	if r.follower != nil && (dropsAny || dropsLoaded && !r.follower.isPartial()) {
		r.dropFollower()
	}
	if r.oneIn(damageOdds) {
		r.damageTable()
	}
}
