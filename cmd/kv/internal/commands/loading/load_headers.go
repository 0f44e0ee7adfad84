package loading

import (
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/header"
)

// checkHeaders returns an error if a bucket would reject a write because of --header. The first pass
// can only suspect that, because unchanged keys are not written. A dry run then decides.
func (l *loader) checkHeaders(b backend.Bucket, apply applyFunc) error {
	const maxProtocolBytes = 128 // of the operation, the TTL and the condition of a message
	given := l.env.Stamp.Given
	size := l.largest + len(header.Encode(given))
	if l.env.OnServer() {
		size += maxProtocolBytes
	}
	mayBeRejected := int64(size) > l.limits.Value || l.limits.Check(backend.Write{Headers: given}) != nil
	if len(given) == 0 || l.dryRun || !mayBeRejected {
		return nil
	}
	before := *l
	l.dryRun = true
	err := apply(b)
	*l = before
	return err
}
