package copies

import (
	"bufio"
	"context"
	"io"
	"os"
	"strings"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/crypt"
)

// A ReusableBackup is a backup that a long-running command, "kv ui", reads many times.
//
// Opening the backup once would not do: a repository gains points and is pruned while the command
// runs, and the temporary files and notes of a [Reader] accumulate until the command exits. Each
// call of Read therefore opens the backup again by its name, with a Reader of its own, and cleans
// up before it returns. A point that is saved at 14:05 is thus available to a page that was started
// at 14:00.
//
// Standard input and pipes can be read only once. Their archive is copied to a temporary file at
// the start, and all calls of Read share that file.
type ReusableBackup struct {
	Name string // as on the command line
	Keys crypt.Keys

	target Target
	piped  *Backup       // the archive from standard input or a pipe, or nil
	lock   chan struct{} // serializes Read, because piped is not safe for concurrent use
}

// NewReusableBackup checks that a backup exists. If the backup is standard input or a pipe,
// NewReusableBackup also copies and verifies it.
func (r *Reader) NewReusableBackup(name string) (*ReusableBackup, error) {
	b := &ReusableBackup{Name: name, Keys: r.task.Keys, target: r.target, lock: make(chan struct{}, 1)}
	if _, err := IsRepository(name); err != nil {
		return nil, err
	}
	info, err := os.Stat(name)
	if name != paths.Stdio && err == nil && (info.IsDir() || info.Mode().IsRegular()) {
		return b, nil
	}
	piped, err := r.FindBackup(name, "", nil)
	if err != nil {
		return nil, err
	}
	db, err := r.Mount(piped)
	if err != nil {
		return nil, piped.Explain(err)
	}
	b.piped = &piped
	return b, db.Close()
}

// HasPoints reports whether the backup is a repository.
func (b *ReusableBackup) HasPoints() bool { return b.piped == nil && KindOf(b.Name) == Repository }

// Read calls f with the result of [Reader.FindBackup] for a bucket. It returns the notes and
// warnings that a command would have printed. It is safe for concurrent use: calls run one at a
// time, and ctx limits the wait.
func (b *ReusableBackup) Read(ctx context.Context, bucket string, at *moment.Moment, f func(*Reader, Backup) error) (notes []string, err error) {
	select {
	case b.lock <- struct{}{}:
		defer func() { <-b.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var printed strings.Builder
	t := &task.Task{Ctx: ctx, Keys: b.Keys, UI: &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &printed}}
	r := NewReader(t, b.target)
	// Package dispatch prints this note for a command line. The present minute stands for its end.
	if at != nil && time.Until(at.Time) > time.Minute {
		t.UI.Remarkf("Note: %s is in the future.", ui.Time(at.Time))
	}
	source, err := b.find(r, bucket, at)
	if err == nil {
		err = f(r, source)
	}
	err = t.End(err)
	return strings.FieldsFunc(printed.String(), func(c rune) bool { return c == '\n' }), err
}

func (b *ReusableBackup) find(r *Reader, bucket string, at *moment.Moment) (Backup, error) {
	if b.piped == nil {
		return r.FindBackup(b.Name, bucket, at)
	}
	source := b.piped.Rewound()
	source.bucket = bucket
	return source, nil
}
