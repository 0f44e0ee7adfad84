package typed

import (
	"runtime"

	"github.com/revkv/kv"
)

// A pipeline decodes the values of one update of a [Map], and stores the results in their order.
//
// Decoding takes most of the time of a large update. So the pipeline passes copies of the values to
// other goroutines, a batch at a time, while the [kv.Copy] reads the next ones (BenchmarkFirstPage in the
// module bench). The Copy then regards a value as applied before it is stored, and could not repeat a
// call that panics. So a pipeline is only for plain types, and only while no index has been built.
//
// Only decode runs on other goroutines, and none of them outlives flush.
type pipeline struct {
	decode func(data []byte) (row any, err error)
	store  func(key string, revision uint64, row any, err error)

	added      int      // the number of values since the last flush
	maxRunning int      // 0 while the values are decoded at once
	filling    *batch   // nil if no value waits for a goroutine
	running    []*batch // oldest first
}

// A batch has consecutive values.
type batch struct {
	puts    []put
	data    []byte        // the concatenated values
	decoded chan struct{} // closed when the puts have their results
}

type put struct {
	key      string
	revision uint64
	size     int
	row      any
	err      error
}

const (
	minConcurrentPuts = 1024 // a smaller update starts no goroutine

	maxBatchPuts  = 256
	maxBatchBytes = 256 << 10

	batchesPerProcessor = 4
	maxRunningBatches   = 16 // one Copy cannot feed more
)

// add decodes and stores a value, now or by the next flush. It does not retain e.Value.
func (p *pipeline) add(e *kv.Entry) {
	p.added++
	if p.added == minConcurrentPuts {
		p.maxRunning = maxRunning()
	}
	if p.maxRunning == 0 || len(e.Value) > maxBatchBytes {
		p.drain()
		row, err := p.decode(e.Value)
		p.store(e.Key, e.Revision, row, err)
		return
	}
	if p.filling == nil {
		p.filling = p.emptyBatch()
	}
	b := p.filling
	b.puts = append(b.puts, put{key: e.Key, revision: e.Revision, size: len(e.Value)})
	b.data = append(b.data, e.Value...)
	if len(b.puts) == maxBatchPuts || len(b.data) >= maxBatchBytes {
		p.start()
	}
}

// maxRunning returns how many batches may run at a time. With one processor, batches gain nothing.
func maxRunning() int {
	processors := runtime.GOMAXPROCS(0)
	if processors == 1 {
		return 0
	}
	return min(batchesPerProcessor*processors, maxRunningBatches)
}

// emptyBatch returns a new batch or, if enough are running, finishes the oldest one and reuses it.
func (p *pipeline) emptyBatch() *batch {
	if len(p.running) < p.maxRunning {
		return new(batch)
	}
	b := p.finishOldest()
	b.puts, b.data = b.puts[:0], b.data[:0]
	return b
}

// start passes the batch that was being filled to a goroutine.
func (p *pipeline) start() {
	b := p.filling
	p.filling = nil
	p.running = append(p.running, b)
	b.decoded = make(chan struct{})
	go func() {
		defer close(b.decoded)
		data := b.data
		for i := range b.puts {
			put := &b.puts[i]
			put.row, put.err = p.decode(data[:put.size])
			data = data[put.size:]
		}
	}()
}

func (p *pipeline) finishOldest() *batch {
	b := p.running[0]
	p.running = p.running[1:]
	<-b.decoded
	for _, put := range b.puts {
		p.store(put.key, put.revision, put.row, put.err)
	}
	return b
}

// drain stores all values that were added.
func (p *pipeline) drain() {
	if p.filling != nil {
		p.start()
	}
	for len(p.running) > 0 {
		p.finishOldest()
	}
	p.running = nil
}

// flush is drain, and lets the next values count as a new update.
func (p *pipeline) flush() {
	p.drain()
	p.added, p.maxRunning = 0, 0
}
