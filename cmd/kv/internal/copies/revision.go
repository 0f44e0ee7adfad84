package copies

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/expiry"
	"github.com/revkv/kv/internal/catalog"
	"github.com/revkv/kv/internal/seam"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
)

// AtRevision returns the state of a bucket at a revision between two points. It is a temporary
// directory with the wanted keys of one of those points, without their later revisions. The records
// in states replace those of their keys, and nil stands for a key without a value.
//
// The directory is written below the engine, which would remove expired values. Their keys would
// then look new, and a rollback would delete the leases that have been renewed.
func (r *Reader) AtRevision(point Backup, revision uint64, states map[string]*store.Record) (Backup, error) {
	dir, err := r.temporaryDirectory()
	if err != nil {
		return Backup{}, err
	}
	fsys, mounted, err := seam.MountBucket(r.task.Ctx, point.Backup, point.bucket, r.task.UI.LaterProgress("verify"))
	if err != nil {
		return Backup{}, point.Explain(err)
	}
	from, err := filestore.Open(mounted, filestore.Options{FS: fsys, ReadOnly: true})
	if err != nil {
		return Backup{}, point.Explain(err)
	}
	defer from.Close() // it is only read
	to, err := filestore.Open(dir, filestore.Options{Sync: filestore.SyncNever()})
	if err != nil {
		return Backup{}, err
	}
	copier := stateCopier{reader: r, revision: revision, states: states}
	err = copier.copyBucket(from, to, point.bucket)
	state := Backup{name: point.name, bucket: point.bucket, Title: fmt.Sprintf("revision %d in the backup", revision)}
	state.Dir = dir
	return state, errors.Join(err, to.Close())
}

// A stateCopier writes the directory of AtRevision.
type stateCopier struct {
	reader   *Reader
	revision uint64
	states   map[string]*store.Record

	target store.Log
	batch  []store.Record // is not appended yet
	size   int            // of batch
}

// copyBucket copies the bucket with a name, which can differ from its name in the store.
func (c *stateCopier) copyBucket(from, to store.Backend, name string) error {
	buckets, err := from.Buckets()
	if err != nil {
		return err
	}
	catalog.MarkReplaced(buckets, func([]byte) error { return nil })
	for _, b := range buckets {
		var entry struct {
			Bucket    string        `json:"bucket"`
			TTL       time.Duration `json:"ttl"`
			Importing bool          `json:"importing"`
		}
		if err := catalog.Decode(b.Config, &entry); err != nil {
			return err
		}
		if entry.Bucket != name || entry.Importing {
			continue
		}
		source, err := from.Open(b.Name)
		if err != nil {
			return err
		}
		if c.target, err = to.Create(b.Name, b.Config); err != nil {
			return errors.Join(err, source.Close())
		}
		err = c.copyRecords(source.(store.ValueReader), entry.TTL)
		return errors.Join(err, source.Close(), c.target.Close())
	}
	return nil
}

// copyRecords merges the records of the point with c.states, in order of their revisions.
func (c *stateCopier) copyRecords(source store.ValueReader, ttl time.Duration) error {
	var records []store.Record // those of the point have no values yet
	for r, err := range source.Records() {
		if err != nil {
			return err
		}
		state, isReplaced := c.states[r.Key]
		isKept := !isReplaced || state == nil && expiry.IsExpiredValue(&r.Record, ttl)
		if isKept && r.Revision <= c.revision && c.reader.WantsKey(r.Key) {
			records = append(records, r.Record)
		}
	}
	for _, state := range c.states {
		if state != nil {
			records = append(records, *state)
		}
	}
	slices.SortFunc(records, func(a, b store.Record) int { return cmp.Compare(a.Revision, b.Revision) })
	for _, r := range records {
		var err error
		if c.states[r.Key] == nil {
			r.Value, err = source.Value(r.Revision)
		}
		if err == nil {
			err = c.add(r)
		}
		if err != nil {
			return err
		}
	}
	return c.target.Append(c.batch, nil)
}

// add adds a record to the batch, and appends that once it is large.
func (c *stateCopier) add(r store.Record) error {
	const batchSize = 1 << 20
	c.batch = append(c.batch, r)
	c.size += r.Len()
	if c.size < batchSize {
		return c.reader.task.Ctx.Err()
	}
	err := c.target.Append(c.batch, nil)
	c.batch = c.batch[:0]
	c.size = 0
	return err
}
