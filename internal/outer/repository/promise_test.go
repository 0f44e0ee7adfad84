package repository

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// runFor saves a change each minute, and restarts the Writer. It returns the most chains at a time.
func (f *fixture) runFor(d time.Duration) (chains int) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		f.put("shop", "clock", fmt.Sprint(time.Now()))
		time.Sleep(time.Minute)
		f.save()
		f.restartWriter()
		f.save() // so that the new Writer measures the next pause
		chains = max(chains, len(f.chains()))
	}
	return chains
}

// saveKeeping restarts the Writer with another Keep, and saves a value.
func (f *fixture) saveKeeping(keep time.Duration, value string) Saved {
	f.opts.Keep = keep
	f.restartWriter()
	f.put("shop", "k", value)
	return f.save()
}

func TestShorterKeepWaitsForThePromisedPoints(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.runFor(55 * time.Minute)
		promised := f.saveKeeping(time.Hour, "promised").Time
		assert.Equal(f, time.Hour, f.saveKeeping(5*time.Minute, "later").Retention)
		assert.Equal(f, 2, f.runFor(58*time.Minute), "short chains must not pile up")
		assert.Equal(f, "promised", f.value(promised, "shop", "k"))

		f.runFor(20 * time.Minute)
		assert.Contains(f, f.value(time.Now().Add(-15*time.Minute), "shop", "k"), "no point that old")
		assert.Equal(f, 5*time.Minute, f.save().Retention)
	})
}

func TestPromiseEndsInTimeForACronJob(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveKeeping(time.Hour, "promised")
		var saved Saved
		for i := range 26 {
			time.Sleep(5 * time.Minute)
			saved = f.saveKeeping(5*time.Minute, fmt.Sprint(i))
		}
		assert.Equal(f, 5*time.Minute, saved.Retention)
	})
}

func TestLongerKeepIsPromisedAtOnce(t *testing.T) {
	inProcess(t, func(f *fixture) {
		f.saveKeeping(time.Minute, "brief")
		promised := f.saveKeeping(time.Hour, "promised").Time
		for range 3 {
			f.saveKeeping(time.Minute, "later")
			f.saveKeeping(time.Hour, "later")
		}
		assert.Len(f, f.chains(), 2, "alternating writers need no further full copy")
		f.saveKeeping(time.Minute, "later")
		f.runFor(30 * time.Minute)
		assert.Equal(f, "promised", f.value(promised, "shop", "k"))
	})
}

func TestShortenIsNeededOnlyOnce(t *testing.T) {
	inProcess(t, func(f *fixture) {
		promised := f.saveKeeping(time.Hour, "promised").Time
		f.opts.Shorten = true
		f.saveKeeping(5*time.Minute, "later")
		f.opts.Shorten = false
		f.restartWriter()
		f.runFor(7 * time.Minute)
		assert.Contains(f, f.value(promised, "shop", "k"), "no point that old")
	})
}
