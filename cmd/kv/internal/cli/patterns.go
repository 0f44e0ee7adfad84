package cli

import (
	"iter"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/internal/base/subject"
)

// IsPattern reports whether an argument contains a wildcard, which no key does.
func IsPattern(key string) bool { return strings.ContainsAny(key, "*>") }

// IsValidPattern reports whether text contains a wildcard, and every bucket accepts it as a pattern.
func IsValidPattern(text string) bool { return IsPattern(text) && kv.CheckPattern(text) == nil }

// CheckPattern rejects a pattern that cannot match because a wildcard is only a part of a token.
func CheckPattern(pattern string) error {
	if reason := subject.CheckWildcards(pattern); reason != "" {
		return failure.Usagef("pattern %q matches no key: %s", pattern, reason)
	}
	return nil
}

// HasWildcardToken reports whether text is a pattern. The key of another client can contain a
// wildcard within a token.
func HasWildcardToken(text string) bool {
	return slices.ContainsFunc(strings.Split(text, "."), func(token string) bool { return token == "*" || token == ">" })
}

// WithPrefix returns the entries whose keys begin with a prefix.
func WithPrefix(entries iter.Seq2[kv.Entry, error], prefix string) iter.Seq2[kv.Entry, error] {
	return func(yield func(kv.Entry, error) bool) {
		for e, err := range entries {
			if (err != nil || strings.HasPrefix(e.Key, prefix)) && !yield(e, err) {
				return
			}
		}
	}
}

// ListKeys yields the keys with a value that match a pattern and have a prefix.
func (env *Env) ListKeys(b backend.Bucket, pattern, prefix string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range b.Keys(env.Ctx, backend.Narrowed(pattern, prefix), env.LoadingOnly(prefix)...) {
			if (err != nil || strings.HasPrefix(key, prefix)) && !yield(key, err) {
				return
			}
		}
	}
}

// LoadingOnly adds an option to opts with which a directory loads only the keys with a prefix.
func (env *Env) LoadingOnly(prefix string, opts ...kv.ListOption) []kv.ListOption {
	if prefix == "" || env.OnServer() || kv.CheckKey(prefix+"x") != nil {
		return opts
	}
	return append(opts, kv.Prefix(prefix))
}

// SelectKeys limits the reading of a copy to the keys that match a pattern and --prefix. Call it
// before the directory is opened.
func (env *Env) SelectKeys(pattern string) {
	if pattern == ">" && env.Prefix == "" {
		return
	}
	_, invalid := subject.Parse(pattern)
	env.Copies.WantsForeign = invalid != ""
	env.Copies.Pattern = pattern
	env.Copies.Prefix = env.Prefix
	isKey := !HasWildcardToken(pattern)
	env.Copies.Wants = func(key string) bool {
		return strings.HasPrefix(key, env.Prefix) && (key == pattern || !isKey && subject.Match(pattern, key))
	}
}
