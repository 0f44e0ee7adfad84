package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// missingKey adds similar keys to the error for a missing key, if standard error is a terminal.
func (env *Env) missingKey(b backend.Bucket, err error) error {
	e, ok := errors.AsType[*kv.KeyError](err)
	if !ok || e.Err != kv.ErrKeyNotFound || e.Reason != "" || !env.UI.ErrTerminal {
		return err
	}
	if env.DirKind() == copies.ServerStore { // only the key was unpacked
		return failure.Hint(err, "To see all keys: %s", env.CommandLine("ls", env.Bucket))
	}
	const maxShown = 5
	const maxScanned = 10_000
	var keys, similar []string
	for other, listErr := range b.Entries(env.Ctx, ">", kv.MetaOnly()) {
		if listErr != nil || other.Key == e.Key { // the key exists, but the revision does not
			return err
		}
		if strings.EqualFold(other.Key, e.Key) || strings.HasPrefix(other.Key, e.Key) {
			similar = append(similar, ui.Quoted(other.Key))
		}
		keys = append(keys, ui.Quoted(other.Key))
		if len(keys) == maxScanned || len(similar) == maxShown {
			break
		}
	}
	switch {
	case len(similar) > 0:
		return failure.Hint(err, "Similar keys: %s", strings.Join(similar, ", "))
	case len(keys) == 0:
		return failure.Hint(err, "The bucket has no keys.")
	case len(keys) <= maxShown:
		return failure.Hint(err, "Keys in %s: %s", env.Bucket, strings.Join(keys, ", "))
	}
	return failure.Hint(err, "To see all keys: %s", env.CommandLine("ls", env.Bucket))
}

// MissingBucket adds the location and the existing buckets to the error for a missing bucket.
func (env *Env) MissingBucket(p backend.Backend, err error) error {
	if !errors.Is(err, kv.ErrBucketNotFound) {
		return err
	}
	const maxShown = 10
	err = fmt.Errorf("%w in %s", err, env.Where())
	switch kind := env.DirKind(); { // the other buckets are not open
	case kind == copies.ServerStore:
		return failure.Hint(err, "\"%s\" lists its buckets. %s", env.CommandLine("ls"), copies.AbsentFromStore)
	case kind.IsOwnBackup():
		return failure.Hint(err, "\"%s\" lists its buckets.", env.CommandLine("ls"))
	}
	names, listErr := p.BucketNames(env.Ctx)
	has := "It has " + strings.Join(names, ", ")
	switch {
	case listErr != nil:
		return err
	case len(names) == 0:
		has = "There are no buckets yet"
	case len(names) > maxShown:
		has = fmt.Sprintf("It has %d others, see \"%s\"", len(names), env.CommandLine("ls"))
	}
	err = failure.Hint(err, "%s. To create this one: %s", has, env.CommandLine("add", env.Bucket))
	for i, word := range env.Words {
		if i > 1 && slices.Contains(names, word) { // the arguments may be swapped
			line := slices.Concat([]string{env.Words[0], word}, env.Words[1:i], env.Words[i+1:])
			return failure.Hint(err, "If the bucket is %s, it comes first: %s", word, env.CommandLine(line...))
		}
	}
	return err
}
