package archive

import "slices"

// replay finds the live messages without a current index, and sets r.isLive.
func (r *Reader) replay(s *survey) error {
	h := &history{config: r.config, kept: map[string][]uint64{}, deleted: s.deleted, expiring: sequences{}}
	uncommitted := r.uncommittedFrom(s)
	ended := false
	err := r.walk(&pass{onRecord: func(rec *record) error {
		// The tombstones that follow the start of a batch belong to it.
		ended = ended || rec.isMessage() && rec.Sequence == uncommitted
		switch {
		case ended:
		case rec.tombstone:
			h.deleted.add(rec.Sequence)
		case rec.isMessage() && s.hasWrongSubject(rec):
			r.damage = append(r.damage, LostMessage(r.name, rec.Sequence, "the length of the key is corrupt"))
		case rec.isMessage() && !s.knowsDeleted(rec) && r.wants(rec.Subject):
			h.add(rec)
		}
		return nil
	}})
	live := h.live()
	r.isLive = func(_ int, sequence uint64) bool { return live.has(sequence) }
	return err
}

// knowsDeleted reports whether an index says that a message is deleted. That holds even if the index
// is stale, and the blocks may no longer show why.
func (s *survey) knowsDeleted(m *record) bool {
	if s.index != nil && m.Sequence <= s.index.last {
		return !s.index.isLive(m.block, m.Sequence)
	}
	return m.Sequence < s.first[m.block]
}

// A history applies the records of a stream in order. It repeats what the server did to its files, so
// it does not use package rule.
//
// It cannot always be exact. The history limit removes a message without a tombstone, and a
// tombstone has no subject. So once the later records of a key are purged and compacted, an older
// one looks live.
type history struct {
	config   streamConfig
	kept     map[string][]uint64 // by subject
	deleted  sequences
	expiring sequences // the messages with a TTL of their own
}

func (h *history) add(m *record) {
	if h.config.AllowMsgTTL && m.header("Nats-TTL") != "" {
		h.expiring.add(m.Sequence)
	}
	kept := h.withoutDeleted(h.kept[m.Subject])
	if m.header("Nats-Rollup") == "sub" {
		kept = kept[:0]
	}
	kept = append(kept, m.Sequence)
	if depth := h.config.Depth; depth > 0 && len(kept) > depth {
		kept = slices.Delete(kept, 0, 1)
	}
	h.kept[m.Subject] = kept
}

// withoutDeleted filters the messages of a subject. A purge takes the oldest first, so it proves that
// all earlier ones are gone too.
func (h *history) withoutDeleted(kept []uint64) []uint64 {
	for i, sequence := range slices.Backward(kept) {
		if h.wasPurged(sequence) {
			kept = slices.Delete(kept, 0, i+1)
			break
		}
	}
	return slices.DeleteFunc(kept, h.deleted.has)
}

// wasPurged reports whether a message is deleted, and cannot have been deleted alone.
func (h *history) wasPurged(sequence uint64) bool {
	return h.deleted.has(sequence) && h.config.DenyDelete && !h.expiring.has(sequence)
}

func (h *history) live() sequences {
	all := sequences{}
	for _, kept := range h.kept {
		for _, sequence := range h.withoutDeleted(kept) {
			all.add(sequence)
		}
	}
	return all
}
