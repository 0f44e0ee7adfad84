package gap

import (
	"encoding/hex"
	"hash/crc32"
	"math/bits"
	"strings"
)

// Keys is the set of keys that a loss concerns. It may contain more keys than were added, but never
// fewer.
//
// A list of names would grow without bound, and would leave the name of an expired key on disk. A
// Bloom filter could not tell whether a key matches a pattern such as "user.>". So the set stores a
// short hash of each token, which is a part of the key between dots. A union keeps only the leading
// tokens that all its keys share. For the first three tokens it also keeps a shape: the initials
// and lengths that occur.
//
//	added                  common tokens   shapes            excludes, for example
//	user.ann, user.bob     user            u 4, a or b 3     order.1, user.carol
//	job-17, job-18         none            j 6               config, job-17.state
//
// Without shapes, the second set would contain every key, and one kind of expiring key would make
// rollbacks fail in the whole bucket.
type Keys struct {
	// Key has a short hash of each token.
	Key string `json:"key,omitempty"`
	// Prefix means that the set has all keys that begin with these tokens, and that fit Shapes.
	Prefix bool `json:"prefix,omitempty"`
	// Shapes describes the first tokens. It tells "config" from any number of keys like "job-17",
	// which have no token in common. Earlier releases omit it.
	Shapes [shapedTokens]shape `json:"shapes,omitzero"`
}

const (
	hashedTokens   = 8
	hashedTokenLen = 4
	shapedTokens   = 3
)

// A shape has a bit for each initial and for each length that a token can have. The zero shape
// allows any token.
type shape uint64

const (
	otherInitial shape = 1 << 26 // follows the bits of the letters
	noToken      shape = 1 << 27 // the length 0; the other lengths follow
	maxLength          = 24      // longer tokens share its bit, so that a shape is exact as a JSON number
)

func initialOf(token string) shape {
	const lowerCase = 0x20
	if c := token[0] | lowerCase; 'a' <= c && c <= 'z' {
		return 1 << (c - 'a')
	}
	return otherInitial
}

func shapeOf(token string) shape {
	if token == "" {
		return noToken
	}
	return initialOf(token) | noToken<<min(len(token), maxLength)
}

func (s shape) includes(other shape) bool { return s == 0 || other != 0 && s|other == s }

func appendHash(hashes []byte, token string) []byte {
	sum := crc32.ChecksumIEEE([]byte(token))
	return hex.AppendEncode(hashes, []byte{byte(sum >> 8), byte(sum)})
}

// keysOf returns the set of one key.
func keysOf(key string) (k Keys) {
	hashes := make([]byte, 0, hashedTokens*hashedTokenLen)
	for i := range hashedTokens {
		var token string
		token, key, _ = strings.Cut(key, ".")
		if i < shapedTokens {
			k.Shapes[i] = shapeOf(token)
		}
		if token != "" {
			hashes = appendHash(hashes, token)
		}
	}
	k.Key = string(hashes)
	k.Prefix = key != ""
	return k
}

// tokens returns the number of hashed tokens.
func (k *Keys) tokens() int { return len(k.Key) / hashedTokenLen }

// shapeAt returns the shape of the token with an index.
func (k *Keys) shapeAt(i int) shape {
	switch {
	case i >= k.tokens() && !k.Prefix:
		return noToken
	case i < shapedTokens:
		return k.Shapes[i]
	}
	return 0
}

// mayHave reports whether the token with an index may match a token of a pattern.
func (k *Keys) mayHave(i int, token string) bool {
	switch {
	case token == "*" || token == ">":
		return k.shapeAt(i) != noToken
	case !k.shapeAt(i).includes(shapeOf(token)):
		return false
	}
	return i >= k.tokens() || strings.HasPrefix(k.Key[i*hashedTokenLen:], string(appendHash(nil, token)))
}

// MayMatch reports whether a key may match the text of a pattern.
func (k *Keys) MayMatch(pattern string) bool {
	i := 0
	for token := range strings.SplitSeq(pattern, ".") {
		if !k.mayHave(i, token) {
			return false
		}
		if token == ">" {
			return true
		}
		i++
	}
	return i >= k.tokens() && k.shapeAt(i).includes(noToken)
}

// MayBeginWith reports whether a key may have a prefix, which can end inside a token.
func (k *Keys) MayBeginWith(prefix string) bool {
	last := strings.LastIndexByte(prefix, '.') + 1
	if !k.MayMatch(prefix[:last] + ">") {
		return false
	}
	return last == len(prefix) || k.shapeAt(strings.Count(prefix, ".")).includes(initialOf(prefix[last:]))
}

// includes reports whether k has all keys of another set.
func (k *Keys) includes(other *Keys) bool {
	for i, s := range k.Shapes {
		if !s.includes(other.Shapes[i]) {
			return false
		}
	}
	if k.Prefix {
		return strings.HasPrefix(other.Key, k.Key)
	}
	return k.Key == other.Key && !other.Prefix
}

// commonTokens returns how many tokens all keys of two sets begin with.
func (k *Keys) commonTokens(other *Keys) int {
	n := 0
	for n < min(len(k.Key), len(other.Key)) && k.Key[n] == other.Key[n] {
		n++
	}
	return n / hashedTokenLen
}

// widen turns k into a prefix, and shortens it to at most the given number of tokens.
func (k *Keys) widen(tokens int) {
	k.Key = k.Key[:min(k.tokens(), tokens)*hashedTokenLen]
	k.Prefix = true
}

// add adds the keys of another set.
func (k *Keys) add(other *Keys) {
	k.widen(k.commonTokens(other))
	for i, s := range other.Shapes {
		if s == 0 || k.Shapes[i] == 0 {
			k.Shapes[i] = 0
		} else {
			k.Shapes[i] |= s
		}
	}
}

// similarity scores how alike two sets are. The higher the score, the fewer unrelated keys their
// union would include. Common tokens count most, and then common initials and lengths.
func (k *Keys) similarity(other *Keys) int {
	const perToken = 64 * shapedTokens
	n := k.commonTokens(other) * perToken
	for i, s := range k.Shapes {
		n += bits.OnesCount64(uint64(s & other.Shapes[i]))
	}
	return n
}
