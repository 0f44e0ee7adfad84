package ordered

import "github.com/revkv/kv/internal/subject"

// A Range says which keys a walk has.
type Range struct {
	Pattern subject.Pattern
	After   string // only keys behind this one, in the direction of the walk; empty if all
	Reverse bool
}

// A Walk yields the keys from one up to, but without, another one. An empty string is no bound.
type Walk struct {
	from, until string
	reverse     bool
	matching    *subject.Pattern // nil if all in the range match

	blocks Keys  // that it has not reached
	block  []Key // what is left of the current one
	run    []Key // keys that follow each other in the walk
	at     int   // the next one of them

	merged func() *Key // the next key of Merge
}

// Walk begins a walk over the keys in a range.
func (l Keys) Walk(r *Range) Walk {
	w := Walk{reverse: r.Reverse}
	w.from, w.until = r.Pattern.Bounds()
	switch {
	case r.After == "":
	case r.Reverse && (w.until == "" || r.After < w.until):
		w.until = r.After
	case !r.Reverse && r.After >= w.from:
		w.from = r.After + "\x00"
	}
	if len(l) == 0 || w.until != "" && w.until <= w.from {
		return Walk{}
	}
	if !r.Pattern.OnlyBounds() {
		w.matching = &r.Pattern
	}
	last := len(l) - 1
	if w.until != "" {
		last = l.blockOf(w.until)
	}
	w.blocks = l[l.blockOf(w.from) : last+1]
	return w
}

// Next returns the next key, or nil. It is so small that the compiler inlines it: see BenchmarkList.
func (w *Walk) Next() (k *Key) {
	if w.at == len(w.run) {
		return w.nextRun()
	}
	k = &w.run[w.at]
	w.at++
	return
}

// nextRun returns the first key of the next run, or nil. Backwards and with a pattern, each run has one key.
func (w *Walk) nextRun() *Key {
	if w.merged != nil {
		return w.merged()
	}
	for {
		for len(w.block) == 0 {
			if len(w.blocks) == 0 {
				return nil
			}
			w.enter()
		}
		run, last := w.block, len(w.block)-1
		switch {
		case w.reverse:
			run, w.block = w.block[last:], w.block[:last]
		case w.matching != nil:
			run, w.block = w.block[:1], w.block[1:]
		default:
			w.block = nil
		}
		if w.matching == nil || w.matching.Match(run[0].Name) {
			w.run, w.at = run, 1
			return &run[0]
		}
	}
}

// enter goes to the next block. The part of it that is in the walk can be empty.
func (w *Walk) enter() {
	if last := len(w.blocks) - 1; w.reverse {
		w.block, w.blocks = w.blocks[last], w.blocks[:last]
	} else {
		w.block, w.blocks = w.blocks[0], w.blocks[1:]
	}
	if w.until != "" && w.block[len(w.block)-1].Name >= w.until {
		end, _ := search(w.block, w.until)
		w.block = w.block[:end]
	}
	if len(w.block) > 0 && w.block[0].Name < w.from {
		begin, _ := search(w.block, w.from)
		w.block = w.block[begin:]
	}
}

// Merge returns a walk over the keys of two walks in the same direction, which have different keys.
func Merge(a, b Walk) Walk {
	reverse := a.reverse || b.reverse // an empty walk has no direction
	x, y := a.Next(), b.Next()
	return Walk{merged: func() (k *Key) {
		if y == nil || x != nil && (x.Name < y.Name) != reverse {
			if k = x; x != nil {
				x = a.Next()
			}
			return k
		}
		k, y = y, b.Next()
		return k
	}}
}
