package cli

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/base/subject"
	"github.com/revkv/kv/internal/disk/format"
)

// missingKey adds similar keys to the error for a missing key, if standard error is a terminal.
func (env *Env) missingKey(b backend.Bucket, err error) error {
	e, ok := errors.AsType[*kv.KeyError](err)
	if !ok || e.Err != kv.ErrKeyNotFound || e.Reason != "" || !env.UI.ErrTerminal {
		return err
	}
	if env.DirKind() == copies.ServerStore { // only the key was unpacked
		return failure.Hint(err, "To see all keys: %s", env.ListLine([]string{env.Bucket}))
	}
	const maxShown = 5
	const maxScanned = 10_000
	var keys, similar []string
	for other, listErr := range b.Keys(env.Ctx, ">") {
		if listErr != nil || other == e.Key { // the key exists, but the revision does not
			return err
		}
		if strings.EqualFold(other, e.Key) || strings.HasPrefix(other, e.Key) {
			similar = append(similar, ui.Quoted(other))
		}
		keys = append(keys, ui.Quoted(other))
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
	return failure.Hint(err, "To see all keys: %s", env.ListLine([]string{env.Bucket}))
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
		return failure.Hint(err, "\"%s\" lists its buckets. %s", env.CommandLine([]string{"ls"}), copies.AbsentFromStore)
	case kind == copies.Repository && env.Copies.Point != nil:
		return failure.Hint(err, "\"%s\" lists its buckets.", env.ListLine(nil))
	case kind.IsOwnBackup():
		return failure.Hint(err, "\"%s\" lists its buckets.", env.CommandLine([]string{"ls"}))
	}
	names, listErr := p.BucketNames(env.Ctx)
	has := "It has " + strings.Join(names, ", ")
	switch {
	case listErr != nil:
		return err
	case len(names) == 0:
		has = "There are no buckets yet"
	case len(names) > maxShown:
		has = fmt.Sprintf("It has %d others, see \"%s\"", len(names), env.CommandLine([]string{"ls"}))
	}
	if env.DirKind() == copies.Database {
		err = failure.Hint(err, "%s. To create this one: %s%s", has, env.CommandLine([]string{"add", env.Bucket}), env.DirAdvice())
	} else {
		err = failure.Hint(err, "%s.", has)
	}
	for i, word := range env.Words {
		if i > 1 && slices.Contains(names, word) { // the arguments may be swapped
			args := slices.Concat([]string{word}, env.Words[1:i], env.Words[i+1:])
			return failure.Hint(err, "If the bucket is %s, it comes first: %s", word, env.CorrectedLine(args))
		}
	}
	return err
}

// missingDirectory returns the error for a database directory that does not exist.
func (env *Env) missingDirectory(dir string) error {
	err := fmt.Errorf("%w %s", ErrNoDirectory, dir)
	if advice := env.DirAdvice(); advice != "" {
		return fmt.Errorf("%w%s", err, advice)
	}
	bucket := env.Bucket
	if subject.CheckBucket(bucket) != "" {
		bucket = "<bucket>"
	}
	err = fmt.Errorf("%w, \"%s\" creates it", err, env.CommandLine([]string{"add", bucket}))
	if env.DirFlag != "" {
		return err
	}
	return failure.Hint(err, "If the buckets are in another directory, name it with --dir or KV_DIR.")
}

// DirAdvice returns a line to append to an error if the argument <bucket> is the path of a database
// or of a backup, or else "".
func (env *Env) DirAdvice() string {
	name := env.Bucket
	if name == "" || env.DirFlag != "" || env.OnServer() {
		return ""
	}
	kind := copies.KindOf(name)
	switch {
	case kind == copies.Database && !paths.Exists(filepath.Join(name, format.MarkerName)):
		return ""
	case kind == copies.Archive && !strings.Contains(name, ".tar"): // any file has this kind
		return ""
	}
	return fmt.Sprintf("\n%s is %v, which needs --dir. To list its buckets: kv ls --dir %s", name, kind, ui.Quoted(name))
}
