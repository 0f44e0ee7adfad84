package subject

import (
	"slices"
	"strings"
)

// A Pattern selects keys. It is written like a key, with wildcards that stand for whole tokens: '*'
// for one, and '>' at the end for one or more.
//
//	pattern    of the keys  a  b  a.b  b.b  a.b.c
//	a                       a
//	*                       a  b
//	a.*                           a.b
//	*.b                           a.b  b.b
//	a.>                           a.b       a.b.c
//	>                       a  b  a.b  b.b  a.b.c
//	a*                      none: keys have no '*', and this one is not a whole token
type Pattern struct {
	text string

	// Prefix is the common prefix of all matching keys. Unless Exact is set, it is empty or ends with
	// a dot.
	Prefix string
	// Exact means that the pattern has no wildcard. Prefix is then the only key that can match.
	Exact bool
	// From and Until further restrict the matching keys: From <= key < Until. Empty is no bound.
	From, Until string
}

// All matches every key.
var All = Pattern{text: ">"}

// Parse parses a pattern, or returns why it is invalid.
func Parse(text string) (p Pattern, reason string) {
	return newPattern(text, checkPattern(text))
}

// ParseForeign parses a pattern of keys that CheckForeignKey accepts.
func ParseForeign(text string) (p Pattern, reason string) {
	return newPattern(text, checkForeign(text, true))
}

func newPattern(text, reason string) (Pattern, string) {
	if reason != "" {
		return Pattern{}, reason
	}
	prefix := FixedPart(text)
	return Pattern{text: text, Prefix: prefix, Exact: prefix == text}, ""
}

// Clone returns a pattern that shares no memory with p.
func (p Pattern) Clone() Pattern {
	p.text = strings.Clone(p.text)
	p.Prefix = p.text[:len(p.Prefix)]
	p.From = strings.Clone(p.From)
	p.Until = strings.Clone(p.Until)
	return p
}

func isWildcard(token string) bool { return token == "*" || token == ">" }

// CheckWildcards returns why a pattern can match only foreign keys because a wildcard is a part of a
// token, or "". NATS accepts such a pattern.
func CheckWildcards(text string) (reason string) {
	if !strings.ContainsAny(text, "*>") {
		return ""
	}
	for token := range strings.SplitSeq(text, ".") {
		if len(token) > 1 && strings.ContainsAny(token, "*>") {
			return `wildcards stand for whole tokens, as in "orders.*" or "orders.>"`
		}
	}
	return ""
}

// FixedPart returns the text of a pattern up to its first wildcard.
func FixedPart(text string) string {
	start := 0 // of the current token
	for i := range len(text) + 1 {
		if i < len(text) && text[i] != '.' {
			continue
		}
		if isWildcard(text[start:i]) {
			return text[:start]
		}
		start = i + 1
	}
	return text
}

// checkPattern returns why a pattern is invalid, or "".
func checkPattern(text string) (reason string) {
	if len(text) > MaxKey {
		return tooLong(text, MaxKey)
	}
	for i := range len(text) {
		wildcard := text[i] == '*' || text[i] == '>' && i == len(text)-1
		if characters[text[i]]&inKey == 0 && !wildcard {
			return badCharacter(text, i)
		}
	}
	return checkDots(text)
}

// Within returns p restricted to the keys with from <= key < until. An empty string is no bound.
func (p Pattern) Within(from, until string) Pattern {
	p.From = max(p.From, from)
	if p.Until == "" || until != "" && until < p.Until {
		p.Until = until
	}
	return p
}

// maxNarrowed limits the tokens that Narrowed takes from bounds. Bounds can have any length, and
// each token costs a node in a Tree.
const maxNarrowed = 32

// Narrowed returns a pattern that matches the same keys as p, with the leading tokens that all keys
// within its bounds share in place of wildcards. A [Tree] ignores bounds, so it finds the result
// for fewer keys than p.
//
//	pattern   bounds           result
//	>         [a.b. a.b/)      a.b.>     these are the bounds of the prefix a.b.
//	>         [a.b a.c)        a.>
//	*.x       [a. a/)          a.x
//	>         [a.b c)          >
func (p Pattern) Narrowed() Pattern {
	if p.Until == "" {
		return p
	}
	tokens := strings.Split(p.text, ".")
	end := 0 // of the shared tokens in p.From, including their last dot
	for i := 0; i < min(len(tokens), maxNarrowed); i++ {
		token, _, complete := strings.Cut(p.From[end:], ".")
		end += len(token) + len(".")
		if !complete || isWildcard(token) || p.Until > AfterPrefix(p.From[:end]) {
			break
		}
		switch tokens[i] {
		case "*":
			tokens[i] = token
		case ">":
			tokens = slices.Insert(tokens, i, token)
		}
	}
	narrowed, _ := newPattern(strings.Join(tokens, "."), "")
	return narrowed.Within(p.From, p.Until)
}

// AfterPrefix returns the least string that is greater than all strings with a prefix, or "" if
// there is none.
func AfterPrefix(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] < 0xff {
			after := []byte(prefix[:i+1])
			after[i]++
			return string(after)
		}
	}
	return ""
}

// CheckPrefix returns why no key begins with a prefix, or "".
func CheckPrefix(prefix string) (reason string) {
	if prefix == "" {
		return ""
	}
	return CheckKey(strings.TrimSuffix(prefix, "."))
}

// Bounded reports whether a prefix or bounds confine the matching keys to a range.
func (p Pattern) Bounded() bool { return p.Prefix != "" || p.From != "" || p.Until != "" }

// inBounds reports whether a key is between From and Until.
func (p *Pattern) inBounds(key string) bool {
	return key >= p.From && (p.Until == "" || key < p.Until)
}

// Bounds returns the half-open range that contains all matching keys. An empty string is no bound.
func (p *Pattern) Bounds() (from, until string) {
	if p.Exact {
		until = p.Prefix + "\x00" // the successor of the key
	} else {
		until = AfterPrefix(p.Prefix)
	}
	bounded := p.Within(p.Prefix, until)
	return bounded.From, bounded.Until
}

// OnlyBounds reports whether all keys between the bounds match p.
func (p *Pattern) OnlyBounds() bool { return !p.Exact && p.text[len(p.Prefix):] == ">" }

// String returns the text that Parse was given.
func (p Pattern) String() string { return p.text }

// Match reports whether key matches p.
func (p Pattern) Match(key string) bool {
	switch {
	case !p.inBounds(key):
		return false
	case p.Exact:
		return key == p.text
	case !strings.HasPrefix(key, p.Prefix):
		return false
	case p.OnlyBounds(): // a shortcut for a trailing ">" (BenchmarkList)
		return true
	}
	return Match(p.text[len(p.Prefix):], key[len(p.Prefix):])
}

// Match reports whether a key, or any NATS subject, matches the text of a pattern.
func Match(text, key string) bool {
	for {
		want, textRest, moreText := strings.Cut(text, ".")
		have, keyRest, moreKey := strings.Cut(key, ".")
		switch {
		case want == ">":
			return true
		case want != "*" && want != have, moreText != moreKey:
			return false
		case !moreText:
			return true
		}
		text = textRest
		key = keyRest
	}
}
