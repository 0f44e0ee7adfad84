package page

import (
	"iter"
	"regexp"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/textkey"
)

// search yields the keys that a text finds.
func (r *request) search(text string) iter.Seq2[row, error] {
	const valueSearchSize = 16 << 20 // of a bucket, up to which a search finds values too
	var opts []kv.ListOption
	if isPattern(text) || r.status.Bytes > valueSearchSize {
		opts = append(opts, kv.MetaOnly())
	}
	matches, lower := matcher(text), strings.ToLower(text)
	return func(yield func(row, error) bool) {
		for e, err := range r.entries(opts...) {
			found := matches(e.Key) || strings.Contains(strings.ToLower(string(e.Value)), lower)
			if (found || err != nil) && !yield(rowOf(e), err) {
				return
			}
		}
	}
}

// isPattern reports whether a search is a pattern for keys. Other texts also find values in small buckets.
func isPattern(text string) bool { return strings.ContainsAny(text, "*>") }

// matcher returns whether a text finds a key, or what package textkey has encoded in that. With * or a > at the end it is a
// pattern, in which a star can also stand for a part of a token: "orders.*.state", "orders.2026*.>".
func matcher(text string) func(key string) bool {
	text = strings.ToLower(text)
	matches := func(key string) bool { return strings.Contains(key, text) }
	if isPattern(text) {
		expression := strings.ReplaceAll(regexp.QuoteMeta(text), `\*`, `[^.]*`) // ToLower has left only UTF-8
		if rest, ok := strings.CutSuffix(expression, ">"); ok {
			expression = rest + ".+"
		}
		matches = regexp.MustCompile(`^` + expression + `$`).MatchString
	}
	return func(key string) bool {
		texts, err := textkey.Split(key)
		return matches(strings.ToLower(key)) || err == nil && matches(strings.ToLower(strings.Join(texts, ".")))
	}
}

// excerpt returns a value in one line, from shortly before a text on that was searched.
func excerpt(value []byte, searched string) string {
	begin := strings.Index(strings.ToLower(string(value)), strings.ToLower(searched)) - 10
	if begin < 20 || begin >= len(value) { // small letters can be longer
		begin = 0
	}
	return *shortText(value, begin)
}
