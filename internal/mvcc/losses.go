package mvcc

import (
	"cmp"
	"context"
	"encoding/hex"
	"hash/crc32"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/revkv/kv/store"
)

// When the newest version of a key expires, the key loses older values that had not expired:
//
//	1 put a   2 put b   3 put a with a TTL, expired       a had a value from 1 until 3
//
// The kept versions do not show that, so the engine records it for reads of the past. Keys whose
// values expire in the order of their revisions lose nothing. A loss ends when the lost values
// would have expired, because reads of the past ignore them from then on.

// A Loss says that a key may have had a value at the revisions from From to To-1, which was lost
// when a later version expired.
type Loss struct {
	// Key has a short hash of each token, so that the name of an expired key does not stay on disk.
	Key string `json:"key,omitempty"`
	// Prefix means that the loss concerns all keys that begin with these tokens.
	Prefix bool   `json:"prefix,omitempty"`
	From   uint64 `json:"from"`
	To     uint64 `json:"to"`
	At     int64  `json:"at"`    // revision To was created at this time or before
	Until  int64  `json:"until"` // when the lost values would have expired, or never
}

// Losses is the part of [Gaps] that lists the losses. It is immutable.
type Losses struct {
	List []Loss `json:"list,omitempty"`
	// Open means that the writer has stopped saving each loss. List then has only prefixes, whose
	// keys may have had a loss at any revision.
	Open bool `json:"open,omitempty"`
}

const (
	maxLosses      = 32 // more are merged
	maxLossTokens  = 8  // of Loss.Key
	hashedTokenLen = 4

	// maxLossSaves is how often an opening saves the exact list before an append. That takes
	// fsyncs, so from then on it saves only new first tokens, and closing saves the exact list.
	maxLossSaves = 16
)

func hashToken(token string) string {
	sum := crc32.ChecksumIEEE([]byte(token))
	return hex.EncodeToString([]byte{byte(sum >> 8), byte(sum)})
}

// setKey makes l a loss of one key.
func (l *Loss) setKey(key string) {
	var hashes strings.Builder
	for token := range strings.SplitSeq(key, ".") {
		if hashes.Len() == maxLossTokens*hashedTokenLen {
			l.Prefix = true
			break
		}
		hashes.WriteString(hashToken(token))
	}
	l.Key = hashes.String()
}

// covers reports whether the value may have been current at a revision.
func (l *Loss) covers(revision uint64) bool { return l.From <= revision && revision < l.To }

// mayMatch reports whether the key may match the text of a pattern.
func (l *Loss) mayMatch(pattern string) bool {
	rest := l.Key
	for token := range strings.SplitSeq(pattern, ".") {
		switch {
		case len(rest) < hashedTokenLen:
			return l.Prefix
		case token == ">":
			return true
		case token != "*" && !strings.HasPrefix(rest, hashToken(token)):
			return false
		}
		rest = rest[hashedTokenLen:]
	}
	return rest == ""
}

// includesKeys reports whether l concerns all keys of another loss.
func (l *Loss) includesKeys(other *Loss) bool {
	if l.Prefix {
		return strings.HasPrefix(other.Key, l.Key)
	}
	return l.Key == other.Key && !other.Prefix
}

// addLoss adds l to a list, or extends an element that concerns its keys. Permanent losses stay
// apart from the others.
func addLoss(list []Loss, l Loss) []Loss {
	for i := range list {
		other := &list[i]
		if !other.includesKeys(&l) || (other.Until == never) != (l.Until == never) {
			continue
		}
		other.From = min(other.From, l.From)
		other.To = max(other.To, l.To)
		other.At = max(other.At, l.At)
		other.Until = max(other.Until, l.Until)
		return list
	}
	return append(list, l)
}

// addBounded is addLoss for a list of at most maxLosses elements.
func addBounded(list []Loss, l Loss) []Loss {
	list = addLoss(list, l)
	if len(list) > maxLosses {
		return mergeLosses(list)
	}
	return list
}

// withoutEnded removes the losses that have ended by a time.
func withoutEnded(list []Loss, now int64) []Loss {
	return slices.DeleteFunc(list, func(l Loss) bool { return l.Until <= now })
}

// mergeLosses halves a list by merging the losses of keys with the longest common prefixes.
func mergeLosses(list []Loss) []Loss {
	for length := maxLossTokens * hashedTokenLen; len(list) > maxLosses/2; length -= hashedTokenLen {
		var merged []Loss
		for _, l := range list {
			if len(l.Key) > length {
				l.Key = l.Key[:length]
				l.Prefix = true
			}
			merged = addLoss(merged, l)
		}
		list = merged
	}
	return list
}

// lossOf returns the loss that the expiry of v causes, without its key. History has the versions of
// the key, newest first, including those that have expired. Engine.mu is held.
func (e *Engine) lossOf(v *Version, history []*Version, gaps *Gaps, now int64) (l Loss, found bool) {
	var successor *Version // of the newest lost value
	oldest := history[len(history)-1]
	hadOlder := oldest.since < oldest.Revision && !gaps.isComplete(history, e.config.Load().Depth)
	olderHaveExpired := oldest.outlastsOlder && e.expiredAt(oldest, now)
	if hadOlder && !olderHaveExpired {
		l.Until = e.gaps.overwrites.olderUntil(oldest)
	}
	if l.Until > now {
		l.From = oldest.since
		successor = oldest
	}
	if v == history[0] { // it takes the older versions with it
		for i := len(history) - 1; i > 0; i-- {
			if x := history[i]; x.Op == store.Put && !e.expiredAt(x, now) {
				if successor == nil {
					l.From = x.Revision
				}
				successor = history[i-1]
				l.Until = max(l.Until, cmp.Or(e.Expires(x), never))
			}
		}
	}
	if successor == nil {
		return Loss{}, false
	}
	l.To = successor.Revision
	l.At = min(e.Created(successor), now)
	return l, true
}

// mayCauseLoss reports whether v may expire before an older value of its key.
func (v *Version) mayCauseLoss() bool { return v.Deadline != 0 && !v.outlastsOlder }

// A lossList holds the losses of an engine that does not follow a log. Engine.mu guards the fields
// that are not atomic.
type lossList struct {
	list    []Loss
	unsaved bool                   // the list must be saved before the next append
	saves   int                    // during this opening
	saved   atomic.Pointer[Losses] // what is stored with the Gaps, or nil
}

func (s *lossList) add(l Loss, now int64) {
	s.list = addBounded(withoutEnded(s.list, now), l)
	s.unsaved = s.unsaved || !s.saved.Load().anticipates(&l)
}

// anticipates reports whether s, which can be nil, includes a loss that was added after saving it.
func (s *Losses) anticipates(l *Loss) bool {
	includes := func(prefix Loss) bool { return prefix.includesKeys(l) }
	return s != nil && s.Open && slices.ContainsFunc(s.List, includes)
}

// forSaving returns the losses to save before an append.
func (s *lossList) forSaving() *Losses {
	if s.saves < maxLossSaves {
		return &Losses{List: slices.Clone(s.list)}
	}
	var prefixes []Loss
	if s.isOpen() {
		prefixes = slices.Clone(s.saved.Load().List)
	}
	for _, l := range s.list {
		firstToken := l.Key[:min(len(l.Key), hashedTokenLen)]
		prefixes = addBounded(prefixes, Loss{Key: firstToken, Prefix: true})
	}
	return &Losses{List: prefixes, Open: true}
}

func (s *lossList) isOpen() bool {
	saved := s.saved.Load()
	return saved != nil && saved.Open
}

// upTo returns a copy of the losses of a log whose newest revision was created by a time.
func (s *Losses) upTo(newest uint64, created int64) []Loss {
	if s == nil {
		return nil
	}
	list := slices.Clone(s.List)
	if s.Open {
		for i, l := range list {
			list[i] = Loss{Key: l.Key, Prefix: true, To: newest, At: created, Until: never}
		}
	}
	return list
}

// noteExpiry records the loss that the expiry of v is about to cause, and reports whether there is
// one. Engine.mu is held.
func (t *GapTracker) noteExpiry(v, newest *Version) bool {
	if !v.mayCauseLoss() {
		return false
	}
	e := t.engine
	var buffer [4]*Version
	history := buffer[:0]
	for x := newest; x != nil && len(history) < int(newest.kept); x = x.older.Load() {
		if x.isKept() {
			history = append(history, x)
		}
	}
	now := e.clock.now()
	l, found := e.lossOf(v, history, t.currentLocked(), now)
	if found {
		l.setKey(v.Key)
		t.losses.add(l, now)
	}
	return found
}

// saveLosses is called before each append: no tombstone may be durable before the loss that it
// causes is. After a failure the append proceeds, because it may free space, and the next one
// retries. Both locks are held, but Engine.mu not during I/O.
func (t *GapTracker) saveLosses() {
	s := &t.losses
	if !s.unsaved {
		return
	}
	s.saves++
	old := s.saved.Swap(s.forSaving())
	if err := t.record(context.Background(), t.currentLocked()); err != nil {
		s.saved.Store(old)
		return
	}
	s.unsaved = false
}

// allLosses returns a copy of the losses that have not ended.
func (t *GapTracker) allLosses() []Loss {
	e := t.engine
	e.mu.Lock()
	defer e.mu.Unlock()
	if g := t.Recorded(); e.readOnly != nil && g != nil { // the writer has saved them
		return withoutEnded(g.Losses.upTo(e.index.published.Load(), e.clock.lastCreated), e.clock.now())
	}
	return withoutEnded(slices.Clone(t.losses.list), e.clock.now())
}
