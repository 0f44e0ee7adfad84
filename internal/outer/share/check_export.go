package share

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/database/jsonl"
	"github.com/revkv/kv/store"
)

// A checkedExport passes an export on unchanged, but fails instead of ending if the check rejects
// the newest revision of a key. An import reads to the end before it publishes its bucket. Older
// revisions do not count, or a bucket that has once held a bad value could not be imported.
type checkedExport struct {
	ctx      context.Context
	check    Check
	bucket   string // empty before the first line, unless the import renames the bucket
	lines    *jsonl.Reader
	pending  bytes.Buffer               // what lines has read, and the import has not
	rejected map[string]*kv.ImportError // by key
	err      error
}

func (c Check) export(ctx context.Context, bucket string, export io.Reader) *checkedExport {
	x := &checkedExport{ctx: ctx, check: c, bucket: bucket, rejected: map[string]*kv.ImportError{}}
	x.lines = jsonl.NewReader(io.TeeReader(export, &x.pending), kv.MaxValueLength)
	return x
}

func (x *checkedExport) Read(p []byte) (int, error) {
	for x.pending.Len() == 0 && x.err == nil {
		x.err = x.checkLine()
		if e, ok := errors.AsType[*jsonl.LineError](x.err); ok {
			x.err = &kv.ImportError{Bucket: x.bucket, Line: e.Line, Reason: e.Reason}
		}
	}
	if x.pending.Len() == 0 {
		return 0, x.err
	}
	return x.pending.Read(p)
}

func (x *checkedExport) checkLine() error {
	if x.lines.Line() == 0 {
		var cfg kv.Config
		_, err := x.lines.Header(&cfg)
		x.bucket = cmp.Or(x.bucket, cfg.Bucket)
		return err
	}
	r, err := x.lines.Next()
	if err == io.EOF && len(x.rejected) > 0 {
		byLine := func(a, b *kv.ImportError) int { return cmp.Compare(a.Line, b.Line) }
		return slices.MinFunc(slices.Collect(maps.Values(x.rejected)), byLine)
	}
	if err != nil {
		return err
	}
	delete(x.rejected, r.Key)
	if r.Operation.Kind() != store.Put {
		return nil
	}
	e := kv.Entry{Bucket: x.bucket, Key: r.Key, Operation: kv.Put, Revision: r.Revision}
	e.Headers, e.Value = r.Split()
	if _, err := x.check.call(x.ctx, e); err != nil {
		x.rejected[r.Key] = &kv.ImportError{Bucket: x.bucket, Line: x.lines.Line(), Reason: err.Error()}
	}
	return x.ctx.Err()
}
