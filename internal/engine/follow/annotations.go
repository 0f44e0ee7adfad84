package follow

import (
	"cmp"

	"github.com/revkv/kv/internal/engine"
	"github.com/revkv/kv/internal/engine/index"
)

// Learn takes the text of the [engine.Annotation] of a record of the next part. Only an origin that
// is an engine has those.
func (r *Replica) Learn(revision uint64, annotation string) {
	a := engine.ParseAnnotation(annotation)
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.witness.annotations == nil {
		r.witness.annotations = map[uint64]engine.Annotation{}
	}
	r.witness.annotations[revision] = a
	r.witness.shortestLife = cmp.Or(a.ShortestLife, r.witness.shortestLife)
}

// missBefore notes that the revisions after one and before v will never be seen.
func (w *witness) missBefore(v *index.Version, previous uint64) {
	last := v.Revision - 1
	w.missed = true
	if w.annotations[v.Revision].Trimmed < last-previous {
		w.miss(last, v.Created)
	}
}

// endBefore notes the end that the annotation of a planned version gives to the older ones.
func (r *Replica) endBefore(v *index.Version) {
	marker := r.witness.annotations[v.Revision].Ended
	if marker == 0 {
		return
	}
	for x := v.Older(); x != nil; x = x.Older() {
		if x.IsKept() && x.Revision < marker {
			r.noteEnd(x, marker)
		}
	}
}
