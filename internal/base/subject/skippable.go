package subject

import "strings"

// SkippableRange returns a half-open range that contains two keys, and no key that matches p. A
// walk of keys in order can skip it. An empty string is no bound. SkippableRange is not ok if it
// finds no such range.
//
//	pattern   keys             range
//	*.m       a.b    a.c       [a. a.m)
//	*.m       a.x    a.y       [a.m/ a/)
//	*.m       a.m.1  a.m.2     [a.m. a.m/)
//	*.m       a.x    b.c       none
func (p *Pattern) SkippableRange(a, b string) (from, until string, ok bool) {
	low, high := min(a, b), max(a, b)
	start := 0 // both keys have the same tokens up to here, and these match
	for want := range strings.SplitSeq(p.text, ".") {
		if want == ">" {
			return "", "", false
		}
		have, _, more := strings.Cut(low[start:], ".")
		if want != "*" && want != have {
			return skippableBeside(low[:start], want, low[start:], high[start:])
		}
		start += len(have) + len(".")
		if !more || !strings.HasPrefix(high, low[:start]) {
			return "", "", false
		}
	}
	return low[:start], AfterPrefix(low[:start]), true // the keys have too many tokens
}

// skippableBeside is SkippableRange for the keys with a prefix, of which only those can match that
// continue with a token. Low and high lack the prefix.
func skippableBeside(prefix, token, low, high string) (from, until string, ok bool) {
	const afterDot = "/"
	switch {
	case high < token:
		return prefix, prefix + token, true
	case low >= token+afterDot:
		return prefix + token + afterDot, AfterPrefix(prefix), true
	default:
		return "", "", false
	}
}
