package repository

import (
	"context"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestRunRestsAfterASlowFailure(t *testing.T) {
	for _, c := range []struct {
		took, pause time.Duration
		err         error
	}{
		{took: time.Second / 4, pause: 3 * time.Second / 4},
		{took: 10 * time.Second, pause: 0},
		{took: time.Second / 4, pause: 3 * time.Second / 4, err: syscall.EIO},
		{took: 10 * time.Second, pause: 10 * time.Second, err: syscall.EIO},
		{took: 3 * stallLimit, pause: stallLimit, err: syscall.EIO},
	} {
		inProcess(t, func(f *fixture) {
			ctx, cancel := context.WithCancel(f.Context())
			defer cancel()
			f.w.CatchUp = func(context.Context) (map[string]error, error) {
				time.Sleep(c.took)
				return nil, c.err
			}
			var ends []time.Time
			f.w.Run(ctx, func(Saved, error) {
				ends = append(ends, time.Now())
				if len(ends) == 2 {
					cancel()
				}
			})
			assert.Equal(f, c.pause+c.took, ends[1].Sub(ends[0]), "%+v", c)
		})
	}
}

// slowDown delays calls so much that two of them without progress in between are a stall.
func slowDown(disk *crashfs.FS, inPath string, kinds ...crashfs.Kind) {
	disk.Before(func(c crashfs.Call) {
		if slices.Contains(kinds, c.Kind) && strings.Contains(c.Name, inPath) {
			time.Sleep(stallLimit * 2 / 3)
		}
	})
}

func TestEachPhaseOfASaveCountsAsProgress(t *testing.T) {
	for name, prepare := range map[string]func(f *fixture){
		"resuming": func(f *fixture) {
			f.save()
			f.restartWriter()
			slowDown(f.target, chainSuffix, crashfs.List, crashfs.Create)
		},
		"comparing saved segments": func(f *fixture) {
			f.put("orders", "a", "x")
			f.saveChain("1")
			f.restartWriter()
			slowDown(f.disk, ".seg", crashfs.ReadAt)
		},
		"reading the database": func(f *fixture) {
			f.put("orders", "a", "x")
			f.put("shop", "tea", "1")
			slowDown(f.disk, ".seg", crashfs.ReadAt)
			slowDown(f.target, tempName, crashfs.Create)
		},
		"writing": func(f *fixture) { slowDown(f.target, tempName, crashfs.WriteAt, crashfs.Sync) },
		"pruning": func(f *fixture) {
			f.expireChain()
			slowDown(f.target, pointSuffix, crashfs.Remove)
		},
		"waiting for another Save": func(f *fixture) {
			slowDown(f.target, tempName, crashfs.Create, crashfs.Sync)
			f.w.Every = time.Millisecond // so that the second Save writes a heartbeat
			go func() {
				_, err := f.w.Save(f.Context())
				assert.NoError(f, err)
			}()
		},
	} {
		t.Run(name, func(t *testing.T) {
			inProcess(t, func(f *fixture) {
				prepare(f)
				defer f.disk.Before(nil)
				began := time.Now()
				assert.NoError(f, f.save().Warning)
				assert.Greater(f, time.Since(began), stallLimit)
			})
		})
	}
}
