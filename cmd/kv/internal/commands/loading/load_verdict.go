package loading

import (
	"fmt"

	"github.com/revkv/kv"
)

// A verdict says how the rehearsed writes fit within the size limit of the bucket. The zero value
// means that they fit in the order of the file.
type verdict struct {
	freesFirst bool   // the writes that free space must come first
	mustExpire int64  // how many bytes must expire for the result to fit
	doubt      string // why the load may stop, although it is attempted
	overflow   error  // why the load is rejected
}

// judge returns the verdict on the rehearsed writes. It lists the revisions of the bucket only if
// the upper bounds of an unmeasured space do not fit.
func (l *loader) judge(s *space) verdict {
	if s.acceptsInOrder(l.rehearsed) {
		return verdict{}
	}
	if err := s.measure(l.env.Ctx, l.Prefix); err != nil { // edits need no permission to list
		return verdict{doubt: "the file may not fit, and reading the sizes failed: " + err.Error()}
	}
	if s.acceptsInOrder(l.rehearsed) {
		return verdict{}
	}
	needed := s.needed(l.rehearsed)
	if needed > s.limit {
		return l.judgeShortage(s, needed)
	}
	v := verdict{freesFirst: true}
	if s.mayStop(l.rehearsed, needed) {
		v.doubt = "the load comes so close to the size limit of the bucket that it may stop"
	}
	return v
}

// judgeShortage rejects a load that needs more than the limit, unless expiry can make room. The TTLs
// of stored keys cannot do so for a file that exceeds the limit by itself. With replicas they are
// not worth an attempt, because a full bucket then rejects even deletions.
func (l *loader) judgeShortage(s *space, needed int64) verdict {
	reason := fmt.Sprintf("the load needs %d bytes, and the limit of the bucket is %d", needed, s.limit)
	keysCanMakeRoom := needed-s.expiring <= s.limit && !l.exceeds(s.limit)
	if s.mayExpire || keysCanMakeRoom && !s.isReplicated {
		doubt := "the file does not fit, unless keys or markers expire: " + reason
		return verdict{mustExpire: needed - s.limit, doubt: doubt}
	}
	if s.depth > 1 {
		reason += "; replaced and deleted values stay in its history"
	}
	return verdict{overflow: &kv.BucketError{Op: "load", Bucket: s.bucket.Name(), Reason: reason, Err: kv.ErrBucketFull}}
}
