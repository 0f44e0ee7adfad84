package bench

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// A pageCache simulates a page cache that is smaller than the files of a directory. It evicts all
// their pages whenever the process has read its capacity. Evictions thus depend on the bytes that
// an engine reads, not on its speed.
type pageCache struct {
	dir      string
	capacity int64

	droppedAt int64         // bytesRead at the last eviction
	overhead  time.Duration // spent in trim
}

// trim evicts the pages if the cache is full.
func (c *pageCache) trim() error {
	began := time.Now()
	defer func() { c.overhead += time.Since(began) }()
	read, err := bytesRead()
	if err != nil || read-c.droppedAt < c.capacity {
		return err
	}
	c.droppedAt = read
	return dropPages(c.dir)
}

// measure runs work on an empty cache, and returns its time without the calls of trim, and the
// bytes that it has read from disk.
func (c *pageCache) measure(work func() error) (elapsed time.Duration, read int64, err error) {
	if err := dropPages(c.dir); err != nil {
		return 0, 0, err
	}
	before, err := bytesRead()
	if err != nil {
		return 0, 0, err
	}
	c.droppedAt = before
	c.overhead = 0
	began := time.Now()
	if err := work(); err != nil {
		return 0, 0, err
	}
	elapsed = time.Since(began) - c.overhead
	after, err := bytesRead()
	return elapsed, after - before, err
}

// checkColdReads returns errors.ErrUnsupported if the system cannot evict the files of dir, or does
// not count their reads, as in a file system in memory.
func checkColdReads(dir string) error {
	probe := filepath.Join(dir, "probe")
	content := newDataset(0).pool // random, so that a compressing file system stores all of it
	if err := os.WriteFile(probe, content, 0o600); err != nil {
		return err
	}
	if err := syncFiles(dir); err != nil {
		return err
	}
	cache := pageCache{dir: dir}
	_, read, err := cache.measure(func() error {
		_, err := os.ReadFile(probe)
		return err
	})
	if err == nil && read < int64(len(content))/2 {
		return fmt.Errorf("an evicted file is not read from a disk: %w", errors.ErrUnsupported)
	}
	return err
}
