package loading

import (
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/outer/onserver"
)

// checkWrites returns an error if a bucket would reject a write because of --header, or because an
// older value would outlive its TTL. The first pass can only suspect that, because unchanged keys
// are not written. A dry run then decides.
func (l *loader) checkWrites(b backend.Bucket, apply applyFunc) (err error) {
	if l.ttl > 0 && !l.keep || l.Revisions {
		if l.older, err = backend.ListOlderValues(l.env.Ctx, b); err != nil {
			return err
		}
	}
	if l.dryRun || !l.mayRejectHeaders() && !l.mayRevive(b) {
		return nil
	}
	before := *l
	l.dryRun = true
	err = apply(b)
	*l = before
	return err
}

// checkWrite returns the error with which a bucket would reject a write of a dry run.
func (l *loader) checkWrite(b backend.Bucket, w backend.Write) error {
	if err := backend.CheckHeaders(b, w); err != nil {
		return err
	}
	return l.older.Check(b, w)
}

// mayRevive reports whether the bucket has a value that can outlive the TTL of a write. Edits have
// their own deadlines.
func (l *loader) mayRevive(b backend.Bucket) bool {
	for key := range l.older {
		if l.Revisions || l.older.Check(b, l.writeOf(load.Pair{Key: key})) != nil {
			return true
		}
	}
	return false
}

func (l *loader) mayRejectHeaders() bool {
	// What a message to a server adds to the headers, in bytes.
	const (
		maxFraming    = 32 // with the operation of a marker
		maxConditions = 96 // the expected revision and the TTL
	)
	given := l.env.Stamp.Given
	if len(given) == 0 {
		return false
	}
	size := int64(l.largest + len(header.Encode(given)))
	if !l.env.OnServer() {
		return size > l.limits.Value
	}
	return size+maxFraming+maxConditions > l.limits.Value || given[onserver.StatusHeader] != nil
}
