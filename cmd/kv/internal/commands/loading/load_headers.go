package loading

import (
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/internal/outer/onserver"
)

// checkHeaders returns an error if a bucket would reject a write because of --header. The first pass
// can only suspect that, because unchanged keys are not written. A dry run then decides.
func (l *loader) checkHeaders(b backend.Bucket, apply applyFunc) error {
	if l.dryRun || !l.mayRejectHeaders() {
		return nil
	}
	before := *l
	l.dryRun = true
	err := apply(b)
	*l = before
	return err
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
