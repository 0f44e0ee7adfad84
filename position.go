package kv

// Position returns a name for a revision of the bucket, for a program that follows it and keeps its position
// elsewhere: in a file, in a browser, in another database. [Resume] continues there, or finds out that the program has
// to start over. Another revision never has the same name, not even after a power cut or a restore.
//
//	for e, err := range w.Events(ctx) {
//		...
//		save(b.Position(e.Revision))
//	}
//
// The position of revision 0 is empty.
func (b *Bucket) Position(revision uint64) string {
	if revision == 0 {
		return ""
	}
	return b.engine.Position(revision)
}

// RevisionOf returns the revision with a name that [Bucket.Position] has returned. If the bucket does not have it any
// more, the error matches [ErrPositionLost].
func (b *Bucket) RevisionOf(position string) (uint64, error) {
	if position == "" {
		return 0, nil
	}
	return b.revisionOf("read position", position)
}

func (b *Bucket) revisionOf(op, position string) (uint64, error) {
	revision, ok := b.engine.RevisionOf(position)
	if !ok {
		return 0, b.positionLost(op, revision)
	}
	return revision, nil
}

func (b *Bucket) positionLost(op string, revision uint64) error {
	return &RevisionError{Op: op, Bucket: b.name, Wanted: revision, Newest: b.engine.Published(), Err: ErrPositionLost}
}
