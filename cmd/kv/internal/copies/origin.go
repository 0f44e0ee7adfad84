package copies

import (
	"bufio"
	"context"
	"io"
	"os"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/task"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// An Origin is a backup that a long-running command reads many times. Each reading sees its present
// contents, and has temporary files and notes of its own.
type Origin struct {
	Name string // as on the command line

	target Target
	piped  *Backup       // the copy of an archive that cannot be opened again, or nil
	turn   chan struct{} // is full during a reading, because a copy is not safe for concurrent use
}

// NewOrigin checks that a backup exists. If that is standard input or a pipe, it copies and
// verifies it.
func (r *Reader) NewOrigin(name string) (*Origin, error) {
	o := &Origin{Name: name, target: r.target, turn: make(chan struct{}, 1)}
	if _, err := IsRepository(name); err != nil {
		return nil, err
	}
	info, err := os.Stat(name)
	if name != paths.Stdio && err == nil && (info.IsDir() || info.Mode().IsRegular()) {
		return o, nil
	}
	piped, err := r.FindBackup(name, "", nil)
	if err != nil {
		return nil, err
	}
	db, err := r.Mount(piped)
	if err != nil {
		return nil, piped.Explain(err)
	}
	o.piped = &piped
	return o, db.Close()
}

// HasPoints reports whether the backup is a repository.
func (o *Origin) HasPoints() bool { return o.piped == nil && KindOf(o.Name) == Repository }

// Read calls f with the result of [Reader.FindBackup] for a bucket, and returns the lines that a
// command would have printed. It is safe for concurrent use.
func (o *Origin) Read(ctx context.Context, bucket string, at *moment.Moment, f func(*Reader, Backup) error) (notes []string, err error) {
	select {
	case o.turn <- struct{}{}:
		defer func() { <-o.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var printed strings.Builder
	t := &task.Task{Ctx: ctx, UI: &ui.Screen{Out: bufio.NewWriter(io.Discard), Err: &printed}}
	r := NewReader(t, o.target)
	source, err := o.find(r, bucket, at)
	if err == nil {
		err = f(r, source)
	}
	err = t.End(err)
	return strings.FieldsFunc(printed.String(), func(c rune) bool { return c == '\n' }), err
}

func (o *Origin) find(r *Reader, bucket string, at *moment.Moment) (Backup, error) {
	if o.piped == nil {
		return r.FindBackup(o.Name, bucket, at)
	}
	source := o.piped.Rewound()
	source.bucket = bucket
	return source, nil
}
