package disk

import (
	"context"
	"errors"
	"slices"

	"github.com/revkv/kv/internal/disk/bucketdir"
	"github.com/revkv/kv/internal/disk/fsutil"
	"github.com/revkv/kv/internal/disk/progress"
	"github.com/revkv/kv/store/filestore/vfs"
)

// A reader in another process cannot pause the writer, and reading the buckets takes time. So it reads them first,
// and then takes the positions of all at one moment. Whatever it has read precedes that moment. It only lacks the
// frames that were appended meanwhile, and adds those. A bucket whose manifest has changed is read again, and
// another moment follows.
//
// Only the default sync policy publishes a position for each write. Under the others, each bucket stays as it was read.

// maxMoments limits the moments of a capture. Each further one needs a new manifest within the time that it takes
// to read a few buckets.
const maxMoments = 1000

var errNoMoment = errors.New("filestore: the manifests keep changing")

// readAtOneMoment adds the buckets of a directory to c.
func (c *capture) readAtOneMoment(ctx context.Context, root string) error {
	before, err := progress.ReadMoment(ctx, c.fsys, root) // even without a writer, because one can start
	if err != nil {
		return err
	}
	for range maxMoments {
		if err := c.readBuckets(ctx, root); err != nil {
			return err
		}
		now, err := progress.ReadMoment(ctx, c.fsys, root)
		if err != nil {
			return err
		}
		if c.advance(before, now) {
			c.resolveDuplicates(root)
			return nil
		}
		before = now
	}
	return errNoMoment
}

// advance moves the buckets to a later moment, and removes those that must be read again. It reports whether all
// buckets of that moment remain.
func (c *capture) advance(before, now progress.Moment) (isComplete bool) {
	isOutdated := func(number uint64) bool {
		was, is := before.Of(number), now.Of(number)
		return is != was && is.End() != progress.AllFrames && (was == 0 || is.Generation() != was.Generation())
	}
	isComplete = true
	for number := range now.Len() { // that includes the new buckets
		isComplete = isComplete && !isOutdated(number)
	}
	c.Buckets = slices.DeleteFunc(c.Buckets, func(b BucketFiles) bool {
		number := bucketdir.Number(b.Dir)
		if now.Of(number) == before.Of(number) || !isOutdated(number) && c.extend(b, now.Of(number)) {
			return false
		}
		isComplete = false
		c.closeFilesOf(b)
		return true
	})
	return isComplete
}

// extend adds the frames up to a position to the active segment of a bucket. It returns false if the file is not
// readable that far.
func (c *capture) extend(b BucketFiles, p progress.Position) bool {
	if b.Err != nil || b.Manifest.Active() == nil || !p.IsIn(b.Manifest.Active().Salt) || p.End() == progress.AllFrames {
		// There is no segment to extend, or p sets no end, or the manifest is newer than p and so covers it.
		return true
	}
	active := &b.Parts[len(b.Parts)-1]
	active.To = max(active.To, p.End())
	size, isMapped := c.mapped[active.File]
	return !isMapped || active.To <= size
}

func (c *capture) closeFilesOf(b BucketFiles) {
	c.files = slices.DeleteFunc(c.files, func(f vfs.File) bool {
		isOwn := slices.ContainsFunc(b.Parts, func(p Part) bool { return p.File == f })
		if isOwn {
			fsutil.CloseQuietly(f)
		}
		return isOwn
	})
}
