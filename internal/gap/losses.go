package gap

import (
	"encoding/hex"
	"hash/crc32"
	"math"
	"slices"
	"strings"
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
	never = math.MaxInt64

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

// Covers reports whether the value may have been current at a revision.
func (l *Loss) Covers(revision uint64) bool { return l.From <= revision && revision < l.To }

// MayMatch reports whether the key may match the text of a pattern.
func (l *Loss) MayMatch(pattern string) bool {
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

// anticipates reports whether s, which can be nil, includes a loss that was added after saving it.
func (s *Losses) anticipates(l *Loss) bool {
	includes := func(prefix Loss) bool { return prefix.includesKeys(l) }
	return s.isOpen() && slices.ContainsFunc(s.List, includes)
}

// isOpen reports whether s is not nil, and open.
func (s *Losses) isOpen() bool { return s != nil && s.Open }

// opened returns s, which can be nil, as open Losses that anticipate the keys of a list.
func (s *Losses) opened(list []Loss) *Losses {
	var prefixes []Loss
	if s.isOpen() {
		prefixes = slices.Clone(s.List)
	}
	for _, l := range list {
		firstToken := l.Key[:min(len(l.Key), hashedTokenLen)]
		prefixes = addBounded(prefixes, Loss{Key: firstToken, Prefix: true})
	}
	return &Losses{List: prefixes, Open: true}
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

// Active returns the losses of a log as its writer has saved them in s, which can be nil, without
// those that have ended by now.
func (s *Losses) Active(newest uint64, created, now int64) []Loss {
	return withoutEnded(s.upTo(newest, created), now)
}
