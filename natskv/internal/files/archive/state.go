package archive

import (
	"fmt"
	"hash/maphash"
	"math"
	"path/filepath"
	"time"

	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// Blocks still contain deleted messages. From nats-server 2.10 on, index.db lists the live ones. A
// server writes it when it stops, for a backup, and every two minutes. If the stream has changed
// since, the index is stale, and the live messages are found by a replay. Before 2.10, each block
// has its own index instead of tombstones.

// A survey is the result of the first pass, which verifies all records.
type survey struct {
	index     *index             // nil if it is missing or corrupt
	lastBlock *block             // nil if there is none
	messages  map[int][]surveyed // by block, live or not
	found     subjectCounts      // see countListed; nil unless a salvage has an index

	// For lostBlocks:
	encodedIndex []byte
	tombstones   []uint64
	rollups      map[uint64]uint64 // the sequence of the last one, by the hash of its subject

	// From the indexes of single blocks:
	deleted sequences
	first   map[int]uint64 // the first live sequence

	// Of the messages, live or not:
	newest       uint64
	latest       int64
	timeGoesBack bool

	// Of an atomic batch that extends to newest and lacks its commit, or zero:
	batchID    string
	batchStart uint64
}

// surveyed is what a survey keeps of a message.
type surveyed struct{ sequence, subjectHash uint64 }

// findLiveMessages reads all files, and sets r.isLive, r.last, r.wantedBlocks and r.caveats.
func (r *Reader) findLiveMessages() error {
	r.passes = 2
	s, err := r.survey()
	if err != nil {
		return err
	}
	if s.timeGoesBack { // an import then raises times to those of other subjects
		r.options.Wants = nil
		r.wantedBlocks = nil
	}
	isCurrent, err := r.checkIndex(s)
	if err != nil {
		return err
	}
	if isCurrent {
		r.isLive = s.index.isLive
	} else {
		r.passes++
		err = r.replay(s)
	}
	if r.dir != nil {
		r.noteCrash(s, isCurrent)
	}
	return err
}

func (r *Reader) survey() (*survey, error) {
	s := &survey{messages: map[int][]surveyed{}, deleted: sequences{}, first: map[int]uint64{}}
	s.rollups = map[uint64]uint64{}
	r.wantedBlocks = map[int]bool{}
	p := new(pass)
	p.onIndex = func(name string, encoded []byte) {
		if name == indexName {
			s.index = parseIndex(r.config.Name, encoded, r.options.Salvage)
			s.encodedIndex = encoded
		} else if span, ok := parseBlockIndex(encoded, s.deleted); ok {
			block, _ := blockNumber(name, ".idx")
			s.first[block] = span.first
			r.last = max(r.last, span.last)
		}
	}
	p.onRecord = func(rec *record) error {
		r.last = max(r.last, rec.Sequence)
		if rec.tombstone && r.dir != nil {
			s.tombstones = append(s.tombstones, rec.Sequence)
		}
		if !rec.isMessage() {
			return nil
		}
		s.add(rec)
		if r.wants(rec.Subject) {
			r.wantedBlocks[rec.block] = true
		}
		return nil
	}
	err := r.walk(p)
	s.lastBlock = p.lastBlock
	r.damage = p.losses.result()
	if r.options.Salvage && s.index != nil {
		s.found = s.countListed()
	}
	return s, err
}

func (s *survey) add(m *record) {
	// Repeated records take no memory, because they take almost no space in a compressed file.
	if known := s.messages[m.block]; len(known) == 0 || m.Sequence > known[len(known)-1].sequence {
		s.messages[m.block] = append(known, surveyed{m.Sequence, maphash.String(subjectSeed, m.Subject)})
	}
	if m.header("Nats-Rollup") == "sub" {
		s.rollups[maphash.String(subjectSeed, m.Subject)] = m.Sequence
	}
	s.newest = m.Sequence
	s.timeGoesBack = s.timeGoesBack || m.Time < s.latest
	s.latest = m.Time
	id := m.header("Nats-Batch-Id")
	switch {
	case id == "", m.header("Nats-Batch-Commit") != "":
		s.batchID, s.batchStart = "", 0
	case id != s.batchID:
		s.batchID, s.batchStart = id, m.Sequence
	}
}

// listedIn returns the messages in a block that the index lists as live.
func (s *survey) listedIn(block int) (listed subjectSum) {
	for _, m := range s.messages[block] {
		if s.index.isLive(block, m.sequence) {
			listed.add(m.subjectHash, 1)
		}
	}
	return listed
}

// checkIndex reports whether the index alone tells which messages are live.
//
// Messages that the index knows and the blocks lack are corruption in a directory. In a backup they
// need not be, because a server continues to remove messages while it copies the blocks.
func (r *Reader) checkIndex(s *survey) (isCurrent bool, err error) {
	x := s.index
	if x == nil {
		return false, nil
	}
	if !x.endsWith(s.lastBlock) {
		return false, r.checkStaleIndex(s)
	}
	r.last = max(r.last, x.last)
	var listed, hashes, lost uint64
	for block, span := range x.blocks {
		sum := s.listedIn(block)
		listed += sum.messages
		hashes += sum.hashes
		if sum.messages < span.messages() && !r.mayHaveExpired(span) {
			lost += span.messages() - sum.messages
		}
	}
	// No checksum covers the length of a subject, and a corrupt one changes the key and the value.
	hasOtherSubjects := listed == x.subjects.messages && hashes != x.subjects.hashes
	switch {
	case listed == x.messages && hasOtherSubjects && r.dir != nil:
		return false, r.indexMismatch("it lists other subjects than the blocks have")
	case listed == x.messages:
		historyWasShortened := r.config.Depth > 0 && x.deepest > uint64(r.config.Depth)
		return !historyWasShortened, nil
	case listed < x.messages && lost > 0 && r.dir != nil:
		return false, r.indexMismatch("it counts %d messages, but the blocks have only %d of them", x.messages, listed)
	}
	r.addCaveat("the index counts %d revisions, but %d were found, so the state was rebuilt from the blocks; "+
		"a key can be missing or have an older value", x.messages, listed)
	return false, nil
}

// checkStaleIndex handles an index that is ahead of the blocks. That is corruption in a directory.
// In a backup, the index is dropped.
func (r *Reader) checkStaleIndex(s *survey) error {
	switch {
	case s.index.last <= r.last:
		return nil
	case r.dir != nil:
		err := r.indexMismatch("it knows message %d, but the blocks end at %d", s.index.last, r.last)
		r.last = s.index.last // a salvage must not issue the lost revisions again
		return err
	}
	s.index = nil
	return nil
}

// mayHaveExpired reports whether a server can have removed messages of a block without a trace.
func (r *Reader) mayHaveExpired(s span) bool {
	return s.hasTTLs || r.config.MaxAge > 0 && time.Since(time.Unix(0, s.firstTime)) >= r.config.MaxAge
}

// indexMismatch returns the error for an index that the blocks contradict. A salvage records the
// damage instead.
func (r *Reader) indexMismatch(format string, args ...any) error {
	path := filepath.Join(r.name, indexName)
	if r.options.Salvage {
		r.damage = append(r.damage, NewDamage(path, 0, format, args...))
		return nil
	}
	return &store.CorruptError{File: path, Reason: fmt.Sprintf(format, args...)}
}

func (r *Reader) addCaveat(format string, args ...any) {
	r.caveats = append(r.caveats, fmt.Sprintf(format, args...))
}

// noteCrash adds the caveats of a directory that a server has not closed.
func (r *Reader) noteCrash(s *survey, indexIsCurrent bool) {
	// A salvage also replays after a clean stop, if messages are lost or the history is too long.
	wasStopped := r.options.Salvage && s.index != nil && s.index.endsWith(s.lastBlock)
	if !indexIsCurrent && !wasStopped && len(r.caveats) == 0 {
		r.addCaveat("the files do not show a clean stop (the server was killed or is running), so a key that was removed " +
			"can be back with an older value, and so can any key if a file is lost")
	}
	if empty := r.dir.emptyInnerBlocks(); len(empty) > 0 && !indexIsCurrent {
		r.addCaveat("the blocks %v are empty, and may have lost their revisions", empty)
		r.damage = append(r.damage, NewDamage(r.name, 0, "the blocks %v are empty", empty))
	}
	if lost := r.lostBlocks(s); len(lost) > 0 {
		// A purge or a compaction can remove blocks without a trace, so the loss is not certain.
		r.addCaveat("the blocks %v are missing, so a key can be missing or have an older value; "+
			"nothing is lost if their keys were purged, compacted or expired in the server's last minutes", lost)
		r.damage = append(r.damage, NewDamage(r.name, 0, "the blocks %v are missing: lost, or just purged", lost))
	}
	if r.dir.torn > 0 {
		r.addCaveat("the last %d bytes are a torn write, and are ignored", r.dir.torn)
		torn := NewDamage(r.name, 0, "skipped a torn write of %d bytes at the end", r.dir.torn)
		torn.Lost = []filestore.Revisions{{First: r.last + 1, Last: math.MaxUint64}}
		r.damage = append(r.damage, torn)
	}
	if start := r.uncommittedFrom(s); start > 0 && !indexIsCurrent {
		r.addCaveat("revisions %d to %d are an atomic batch without its commit, and are ignored; "+
			"if the server has already removed a value that they replace, its key is missing", start, r.last)
	}
}

// uncommittedFrom returns the first sequence of the atomic batch that a crash has interrupted, or 0.
func (r *Reader) uncommittedFrom(s *survey) uint64 {
	if r.dir == nil || !r.config.AllowAtomic || s.newest != r.last {
		return 0
	}
	return s.batchStart
}
