package cluster

import (
	"bytes"
	"io"
)

// A phase is a part of a move, in thousandths of the whole.
type phase struct{ from, to int64 }

const whole = 1000

var (
	onlyPhase = phase{0, whole} // of a move to a local database

	exportPhase  = phase{0, 200}
	scanPhase    = phase{200, 400}
	convertPhase = phase{400, 700}
	uploadPhase  = phase{700, whole}
)

// A progress reports how far a move is. The zero value reports nothing.
type progress struct {
	report           func(done, total int64)
	bytes, revisions int64 // of the source, shortly before its snapshot

	phase    phase
	counted  int64 // revisions in this phase
	reported int64 // thousandths
}

func (p *progress) begin(next phase) {
	p.phase = next
	p.counted = 0
}

// set records that a fraction of the phase is done. Only finish reports the end of the move.
func (p *progress) set(done, total int64) {
	if total > 0 {
		p.advance(min(p.phase.from+(p.phase.to-p.phase.from)*min(done, total)/total, whole-1))
	}
}

// count records that the phase has processed some more revisions.
func (p *progress) count(revisions int) {
	p.counted += int64(revisions)
	p.set(p.counted, p.revisions)
}

func (p *progress) finish() { p.advance(whole) }

func (p *progress) advance(to int64) {
	if p.report != nil && to > p.reported {
		p.reported = to
		p.report(p.bytes*to/whole, p.bytes)
	}
}

// countLines returns a writer that counts each line of an export as a revision.
func (p *progress) countLines(w io.Writer) io.Writer { return lineCounter{w, p} }

type lineCounter struct {
	w        io.Writer
	progress *progress
}

func (c lineCounter) Write(b []byte) (int, error) {
	c.progress.count(bytes.Count(b, []byte("\n")))
	return c.w.Write(b)
}
