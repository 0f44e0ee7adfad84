package repository

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// pause returns a time between two writes.
func pause() time.Time {
	time.Sleep(time.Second)
	defer time.Sleep(time.Second)
	return time.Now()
}

// sequel returns the sequel of bucket shop at a time, with the values of its writes.
func (f *fixture) sequel(at time.Time) (Sequel, []string) {
	p, err := open(f.Context(), f.target, repoDir, nil, at, nil)
	require.NoError(f, err)
	var values []string
	s, err := p.ListSequel(f.Context(), "shop", at, func(w *Write) error {
		values = append(values, string(w.Value))
		return nil
	})
	require.NoError(f, errors.Join(err, p.Close()))
	return s, values
}

func TestSequelEndsWithThePointThatHasReachedTheTime(t *testing.T) {
	for name, keep := range map[string]time.Duration{"increment": time.Hour, "full copy": 2 * time.Hour} {
		inProcess(t, func(f *fixture) {
			f.put("shop", "a", "old")
			f.save()
			f.put("shop", "b", "good")
			at := pause()
			s, _ := f.sequel(at)
			assert.Equal(f, Sequel{HadBucket: true, Base: 1}, s, name)

			next := f.saveKeeping(keep, "bad").Time
			f.saveKeeping(keep, "later")
			s, values := f.sequel(at)
			assert.Equal(f, Sequel{HadBucket: true, Base: 1, Time: next, Newest: 3}, s, name)
			assert.Equal(f, []string{"good", "bad"}, values, name)
		})
	}
}

func TestSequelIncludesAWriteThatASnapshotHasMissed(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "a", "old")
		f.save()
		f.w.wallClock = func() time.Time { return time.Now().Add(time.Minute) }
		f.put("other", "a", "tick")
		missed := f.save().Time
		f.put("shop", "a", "in flight")
		next := f.save().Time
		s, values := f.sequel(missed.Add(-time.Nanosecond))
		assert.Equal(f, next, s.Time)
		assert.Equal(f, []string{"in flight"}, values)
	})
}

func TestSequelOfAReplacedBucket(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.put("shop", "a", "old")
		saved := f.save().Time
		before := pause()
		disk, _, err := restoreTo(f.Context(), f.target, saved)
		require.NoError(f, err)
		f.boot(crashfs.New())
		f.put("shop", "a", "recreated")
		after := pause()
		f.save()
		s, _ := f.sequel(before)
		assert.Equal(f, Sequel{HadBucket: true, Base: 1, HasEnded: true}, s)
		s, _ = f.sequel(after)
		assert.Equal(f, Sequel{HadBucket: true, Base: 1}, s, "the new bucket had begun")

		f.boot(disk)
		f.put("shop", "a", "abandoned")
		f.save()
		before = pause()
		disk, _, err = restoreTo(f.Context(), f.target, saved)
		require.NoError(f, err)
		f.boot(disk)
		f.put("shop", "a", "repeats revision 2")
		f.put("shop", "a", "passes it")
		f.save()
		s, _ = f.sequel(before)
		assert.Equal(f, Sequel{HadBucket: true, Base: 2, HasEnded: true}, s)
	})
}
