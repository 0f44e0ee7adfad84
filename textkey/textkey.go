// Package textkey reversibly encodes any string as a valid key, such as an e-mail address, a path
// or a name in any language.
//
//	string               key
//	orders.1024          orders.1024              valid keys without '=' are unchanged
//	ann@example.com      ann=40example.com
//	user:1               user=3A1
//	Größe 42             Gr=C3=B6=C3=9Fe=2042
//	a..b                 a.=.b                    an empty token becomes '='
//
// Dots still separate tokens, so patterns match token by token: see [Pattern]. To make a string a
// single token of a longer key, use [Join], which also encodes dots:
//
//	Join("visits", "ann@example.com")      visits.ann=40example=2Ecom      matches visits.*
//	Encode("visits.ann@example.com")       visits.ann=40example.com        does not
//
// [Prefix] selects the keys of all strings with a prefix. Keys sort like their strings if these
// consist of letters, digits and - / _ . only. All other characters sort between the digits and the
// letters.
//
// Every NATS client can read and write these keys. To share a bucket with clients that use the key
// codecs of orbit.go (ADR-54), use those codecs instead.
package textkey

import (
	"fmt"
	"net/url"
	"strings"
)

// empty is the token that encodes an empty string.
const empty = "="

// Encode returns the key for a string. Different strings have different keys. Each byte that is not
// allowed in keys takes three bytes, and a key is limited to kv.MaxKeyLength bytes.
func Encode(text string) string { return Join(strings.Split(text, ".")...) }

// Pattern encodes a pattern. A token "*", and a final token ">", remain wildcards.
//
//	Pattern("user:1.*")    user=3A1.*
func Pattern(pattern string) string {
	tokens := strings.Split(strings.Clone(pattern), ".")
	for i, token := range tokens {
		if wildcard := token == "*" || token == ">" && i == len(tokens)-1; !wildcard {
			tokens[i] = Join(token)
		}
	}
	return strings.Join(tokens, ".")
}

// Prefix returns the common prefix of the keys of all strings that begin with text, for
// [github.com/revkv/kv.Prefix]. Unlike Encode, it does not treat the end of text as the end of a
// token. It fits the keys of [Encode], and not those of [Join], which also encodes dots.
//
//	b.Keys(ctx, ">", kv.Prefix(textkey.Prefix("user:")))    finds user:1, whose key is user=3A1
func Prefix(text string) string { return strings.TrimSuffix(Encode(text), empty) }

// Join returns a key with one token per string. Different lists of strings have different keys.
func Join(texts ...string) string {
	var b strings.Builder
	for i, text := range texts {
		if i > 0 {
			b.WriteByte('.')
		}
		if text == "" {
			b.WriteString(empty)
		}
		for _, c := range []byte(text) {
			if plain(c) {
				b.WriteByte(c)
			} else {
				fmt.Fprintf(&b, "=%02X", c)
			}
		}
	}
	return b.String()
}

// Decode is the inverse of Encode. It returns an error for a key that Encode cannot produce, such
// as "A=b", or "a=2Eb" from Join.
func Decode(key string) (string, error) {
	texts, err := Split(key)
	if err != nil {
		return "", err
	}
	text := strings.Join(texts, ".")
	if Encode(text) != key {
		return "", fmt.Errorf("textkey: key %q has a dot in a token: use Split", key)
	}
	return text, nil
}

// Split returns the decoded tokens of a key from Join or Encode, and an error for any other key.
func Split(key string) ([]string, error) {
	texts := strings.Split(strings.Clone(key), ".")
	if !strings.Contains(key, "=") {
		return texts, nil
	}
	for i, token := range texts {
		if token == empty {
			token = ""
		}
		text, err := url.PathUnescape(strings.ReplaceAll(token, "=", "%")) // percent-encoding with another sign
		if err != nil {
			return nil, fmt.Errorf("textkey: key %q: invalid escape in %q", key, token)
		}
		texts[i] = text
	}
	if Join(texts...) != key {
		return nil, fmt.Errorf("textkey: key %q escapes a character that needs no escape", key)
	}
	return texts, nil
}

// plain reports whether a character of a token stands for itself.
func plain(c byte) bool {
	return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '-' || c == '/' || c == '_'
}
