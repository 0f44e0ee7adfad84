package kv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sort"
	"strings"

	"github.com/revkv/kv/internal/jsonl"
	"github.com/revkv/kv/internal/mvcc"
	"github.com/revkv/kv/store"
)

// Import creates a bucket from the output of [Bucket.Export], with the same configuration,
// revisions, times and deadlines. The next write gets the revision after the newest that was ever
// written. Revisions that have expired since the export are treated as in Open: they are
// gone, with limit markers if the bucket has them.
//
// If a bucket of that name exists, the error matches [ErrBucketExists], whatever its configuration.
// [DB.ImportAs] gives the new bucket another name.
//
// The bucket appears when Import returns, and is complete. After an error or a crash it does not
// exist. If r is not a complete export, the error is an [*ImportError] with the line and the
// reason.
//
// An export can be edited, as long as it has its first and last line. Lines of revisions can be removed or
// changed; the number in the last line need not fit. A line that is added at the end needs only a key and a
// value, and gets the next revision and the present time:
//
//	{"key":"color","value":"green"}
//
// A time can be written as 2026-12-22 14:18:03, which is UTC. White space, blank lines, the order of fields and
// the escapes in strings do not matter, and fields of the configuration can be left out if they have their default.
// Import rejects unknown fields, revisions and times that do not rise, and more revisions of a key than History allows.
//
// An error of r is wrapped. If the store fails, the error matches [ErrReadOnly]. If that happens at
// the very end, the next Open may find the complete bucket. With SyncEvery and SyncNever a power
// cut can remove the end of its log, as of any other.
//
// Import reads r to its end, and needs up to eight times the memory of the longest line. It blocks
// other calls only while it creates the bucket. ctx is checked before each read of r, and does not
// end one that blocks. Close does not wait for r: the import ends with [ErrClosed].
func (db *DB) Import(ctx context.Context, r io.Reader) (*Bucket, error) {
	return db.importAs(ctx, "", r)
}

// ImportAs is [DB.Import] for a bucket that gets another name.
func (db *DB) ImportAs(ctx context.Context, name string, r io.Reader) (*Bucket, error) {
	if err := checkBucketName(opImport, name); err != nil {
		return nil, err
	}
	return db.importAs(ctx, name, r)
}

// importAs imports a bucket under a name, or under its own if that is empty.
func (db *DB) importAs(ctx context.Context, name string, r io.Reader) (*Bucket, error) {
	_, unwritable := db.writableBucket("")
	if err := cmp.Or(checkContext(ctx), notNil("import", "r", r), unwritable); err != nil {
		return nil, err
	}
	in := &importer{db: db, ctx: ctx, input: r}
	in.lines = jsonl.NewReader(in, MaxValueLength)
	if err := in.run(name); err != nil {
		return nil, err
	}
	return in.b, nil
}

const (
	opImport = "import bucket"

	// maxImported is the greatest revision that an import may have. It leaves half of all numbers
	// for writes.
	maxImported = store.MaxRevision / 2
)

// An importer reads one export into a bucket.
type importer struct {
	db     *DB
	ctx    context.Context
	input  io.Reader
	lines  *jsonl.Reader // reads the input through Read
	newest uint64        // from the first line
	b      *Bucket       // nil before the first line is read
	part   mvcc.Part     // the records that the bucket does not have yet
	at     []int         // their lines
}

// run imports a bucket, or leaves nothing behind, also if the input panics.
func (in *importer) run(name string) (err error) {
	cfg, err := in.header()
	if err != nil {
		return err
	}
	cfg.Bucket = cmp.Or(name, cfg.Bucket)
	if in.b, err = in.db.beginImport(opImport, cfg, nil); err != nil {
		return err
	}
	complete := false
	defer func() {
		if complete {
			return
		}
		if abandoned := in.db.abandonImport(in.b); abandoned != nil {
			err = errors.Join(err, abandoned)
		}
	}()
	if err = in.records(); err == nil {
		err = in.db.endImport(in.b)
	}
	if complete = err == nil; complete {
		in.b.engine.Start()
		_ = in.b.engine.UpgradeTrimmed() // after an error the next opening does it
	}
	return err
}

// Read reads the input, unless the context has ended or the database is closed.
func (in *importer) Read(p []byte) (int, error) {
	if err := in.ended(); err != nil {
		return 0, err
	}
	return in.input.Read(p)
}

func (in *importer) ended() error {
	if err := in.ctx.Err(); err != nil || in.b == nil {
		return err
	}
	return in.b.engine.Err()
}

// header reads the first line.
func (in *importer) header() (cfg Config, err error) {
	if in.newest, err = in.lines.Header(&cfg); err != nil {
		return Config{}, in.inputError(err)
	}
	if err = checkBucketName(opImport, cfg.Bucket); err == nil {
		cfg, err = cfg.normal(opImport)
	}
	switch {
	case err != nil:
		err = in.lines.Errorf("%s", strings.TrimPrefix(err.Error(), "kv: "))
	case in.newest > maxImported:
		err = in.lines.Errorf("the newest revision is %d, the most is %d", in.newest, int64(maxImported))
	default:
		return cfg, nil
	}
	return Config{}, in.inputError(err)
}

// importChunk is the size in bytes of what an import appends at a time. A larger record is appended alone.
const importChunk = 1 << 20

// records reads the other lines.
func (in *importer) records() error {
	for size := 0; ; {
		if err := in.ctx.Err(); err != nil {
			return err
		}
		r, err := in.lines.Next()
		if err == io.EOF {
			in.part.Newest = in.lines.Newest()
			return in.apply()
		}
		if err == nil && r.Revision > maxImported {
			err = in.lines.Errorf("the revision is %d, the most is %d", r.Revision, int64(maxImported))
		}
		if err != nil {
			return cmp.Or(in.apply(), in.inputError(err)) // an earlier line comes first
		}
		if size += r.Len() + 100; size > importChunk && len(in.at) > 0 {
			if err := in.apply(); err != nil {
				return err
			}
			size = r.Len() + 100
		}
		in.part.Records = append(in.part.Records, store.Replayed{Record: r})
		in.at = append(in.at, in.lines.Line())
	}
}

// apply adds the records to the bucket, unless the configuration does not allow one of them.
func (in *importer) apply() error {
	e, records := &in.b.engine, in.part.Records
	before := e.ValuesAfter(&mvcc.Part{})
	fits := func(n int) bool { return e.ValuesAfter(&mvcc.Part{Records: records[:n]}) == before+n }
	if !fits(len(records)) {
		i := sort.Search(len(records), func(i int) bool { return !fits(i + 1) })
		r := &records[i]
		reason := fmt.Sprintf("it is one revision more of key %q than the depth, which is %d", r.Key, in.b.cfg.Load().History)
		if r.Operation.Kind() == store.Purge {
			reason = fmt.Sprintf("a purge leaves no older revisions, and there are some of key %q", r.Key)
		}
		return in.inputError(&jsonl.LineError{Line: in.at[i], Reason: reason})
	}
	err := e.Apply(&in.part)
	clear(records)
	in.part.Records, in.at = records[:0], in.at[:0]
	return err
}

// inputError returns the error of Import for an error of the lines.
func (in *importer) inputError(err error) error {
	if e, ok := err.(*jsonl.LineError); ok {
		invalid := &ImportError{Line: e.Line, Reason: e.Reason}
		if in.b != nil {
			invalid.Bucket = in.b.name
		}
		return invalid
	}
	if ended := in.ended(); ended != nil {
		return ended
	}
	return fmt.Errorf("kv: import: %w", err)
}
