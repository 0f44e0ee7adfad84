// Package textkey turns any text into a valid key, and back: e-mail addresses, paths, names in any
// language.
//
//	text                 key
//	orders.1024          orders.1024              valid keys without '=' stay as they are
//	ann@example.com      ann=40example.com
//	user:1               user=3A1
//	Größe 42             Gr=C3=B6=C3=9Fe=2042
//	a..b                 a.=.b                    an empty token becomes '='
//
// Dots still separate tokens, so patterns match the text token by token: see [Pattern]. Where a text is one
// part of a key, use [Join]. It encodes dots too, so that '*' matches the whole text:
//
//	Join("visits", "ann@example.com")      visits.ann=40example=2Ecom      matches visits.*
//	Encode("visits.ann@example.com")       visits.ann=40example.com        does not
//
// For the keys of all texts with a prefix, see [Prefix]. Keys sort like their
// texts as long as these consist of letters, digits and - / _ . and otherwise group the other characters
// between the digits and the letters.
//
// Every NATS client can read and write such keys. A bucket that is shared with clients of the codecs
// of orbit.go (ADR-54) needs those instead.
package textkey

import (
	"fmt"
	"net/url"
	"strings"
)

// empty is the token of an empty text.
const empty = "="

// Encode returns the key for a text. Different texts have different keys. A key has at most
// kv.MaxKeyLength bytes, and each character that is not allowed in keys takes three for each of its
// bytes.
func Encode(text string) string { return Join(strings.Split(text, ".")...) }

// Pattern returns the pattern of keys for a pattern of texts. A token "*", and ">" as the last one,
// are wildcards. All other tokens are encoded.
//
//	Pattern("user:1.*")    user=3A1.*
func Pattern(pattern string) string {
	tokens := strings.Split(pattern, ".")
	for i, token := range tokens {
		if wildcard := token == "*" || token == ">" && i == len(tokens)-1; !wildcard {
			tokens[i] = Join(token)
		}
	}
	return strings.Join(tokens, ".")
}

// Prefix returns what the keys of all texts with a prefix begin with, for [github.com/revkv/kv.Prefix]. Unlike Encode, it
// does not take the end of the prefix for the end of a token.
//
//	b.Keys(ctx, ">", kv.Prefix(textkey.Prefix("user:")))    finds user:1, whose key is user=3A1
func Prefix(text string) string { return strings.TrimSuffix(Encode(text), empty) }

// Join returns the key that has a token for each text. Different lists of texts have different keys.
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

// Decode returns the text of a key. A key that Encode does not return for any text is an error, for
// example "A=b", or "a=2Eb" of Join.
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

// Split returns the texts of a key that Join or Encode has returned. Any other key is an error.
func Split(key string) ([]string, error) {
	texts := strings.Split(key, ".")
	if !strings.Contains(key, "=") {
		return texts, nil
	}
	for i, token := range texts {
		if token == empty {
			token = ""
		}
		var err error
		if texts[i], err = url.PathUnescape(strings.ReplaceAll(token, "=", "%")); err != nil { // the same escapes with another sign
			return nil, fmt.Errorf("textkey: key %q: %q has a = that is no escape", key, token)
		}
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
