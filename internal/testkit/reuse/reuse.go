// Package reuse tests that a caller may reuse the memory of its arguments when a call has returned.
// Only tests import it.
//
// A [Row] makes a call with strings and slices from its [Env], which then overwrites them, as a web
// framework overwrites the buffer of a request. [Run] compares all that can be observed afterwards
// with a run in which nothing is overwritten.
package reuse

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
)

// The bucket of an [Env] has the name "m", History 5, and these revisions:
//
//	1 put m.a 1    2 put m.a 2    3 put m.b 3    4 put a.a 4    5 put z.z 5
const (
	BucketName = "m"
	OldKey     = "m.a"
	NewKey     = "m.new" // has no revision
)

// keys are read and written after each row.
var keys = []string{OldKey, NewKey, "m.b", "a.a", "z.z"}

// fillers overwrite the arguments. Both are valid in names. One sorts before the originals and one
// after them, because a changed bound can be harmless in one direction.
var fillers = []byte{'0', 'z'}

// A Row calls the function or method that it is named for, such as "Bucket.Put". A further row for
// the same call adds a slash and a description.
type Row struct {
	Name string
	Call func(e *Env)
}

// A Place returns a function that opens an initially empty database, and reopens it in each further
// call, if the place allows that. The place closes the last one.
type Place func(t *testing.T) (open func() *kv.DB)

// An Env is one run of a row, in a testing/synctest bubble.
type Env struct {
	T   *testing.T
	Ctx context.Context
	DB  *kv.DB
	B   *kv.Bucket

	filler  byte // 0 if nothing is overwritten
	buffers [][]byte
	later   []func()
	log     []string
}

// Bytes returns a slice that the next [Env.Reuse] overwrites.
func (e *Env) Bytes(text string) []byte {
	buffer := []byte(text)
	e.buffers = append(e.buffers, buffer)
	return buffer
}

// Str returns a string that the next [Env.Reuse] overwrites.
func (e *Env) Str(text string) string {
	return unsafe.String(unsafe.SliceData(e.Bytes(text)), len(text))
}

// Reuse overwrites all arguments so far.
func (e *Env) Reuse() {
	if e.filler == 0 {
		return
	}
	for _, buffer := range e.buffers {
		for i := range buffer {
			buffer[i] = e.filler
		}
	}
	e.buffers = nil
}

// Returned takes the results of a call, overwrites its arguments, and logs the results. It reads an
// error first, because that may borrow the arguments.
func (e *Env) Returned(results ...any) {
	for i, result := range results {
		if err, ok := result.(error); ok {
			results[i] = err.Error()
		}
	}
	e.Reuse()
	e.Log(results...)
}

// Log records an observation.
func (e *Env) Log(values ...any) { e.log = append(e.log, fmt.Sprintln(values...)) }

// Later defers an observation until each key has been written again.
func (e *Env) Later(observe func()) { e.later = append(e.later, observe) }

// Ranged is [Env.Returned] for a sequence, which borrows its arguments until the loop ends.
func Ranged[T any](e *Env, pairs iter.Seq2[T, error]) {
	var results []any
	for value, err := range pairs {
		results = append(results, value, err)
	}
	e.Returned(results...)
}

// Run runs each row in a place, once without and twice with reuse, and compares the observations.
func Run(t *testing.T, place Place, rows []Row) {
	for _, row := range rows {
		t.Run(row.Name, func(t *testing.T) {
			clean := observe(t, place, row, 0)
			for _, filler := range fillers {
				require.Equal(t, clean, observe(t, place, row, filler), "after overwriting with %q", filler)
			}
		})
	}
}

// observe runs a row, and returns its log.
func observe(t *testing.T, place Place, row Row, filler byte) (log string) {
	synctest.Test(t, func(t *testing.T) {
		open := place(t)
		fill(t, open())
		e := &Env{T: t, Ctx: t.Context(), DB: open(), filler: filler}
		var err error
		e.B, err = e.DB.Bucket(e.Ctx, BucketName)
		require.NoError(t, err)

		row.Call(e)
		e.Reuse()
		e.useKeys()
		for _, observe := range e.later {
			observe()
		}
		e.logState(e.DB)
		e.logState(open())
		log = strings.Join(e.log, "")
	})
	return log
}

func fill(t *testing.T, db *kv.DB) {
	b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: BucketName, History: 5})
	require.NoError(t, err)
	for i, key := range []string{OldKey, OldKey, "m.b", "a.a", "z.z"} {
		_, err := b.PutString(t.Context(), key, fmt.Sprint(i+1))
		require.NoError(t, err)
	}
}

// useKeys reads and edits each key. It precedes the calls that would load all keys on demand.
func (e *Env) useKeys() {
	ctx, cancel := context.WithTimeout(e.Ctx, time.Minute) // a key may have stayed locked
	defer cancel()
	for _, key := range keys {
		e.Log(e.B.Get(ctx, key))
	}
	for _, key := range keys {
		e.Log(e.B.Edit(ctx, key, func(kv.Entry) ([]byte, error) { return []byte("9"), nil }))
	}
	synctest.Wait()
}

// logState logs the settings and the revisions of all buckets.
func (e *Env) logState(db *kv.DB) {
	names, err := db.BucketNames(e.Ctx)
	require.NoError(e.T, err)
	for _, name := range names {
		b, err := db.Bucket(e.Ctx, name)
		require.NoError(e.T, err)
		e.Log(b.Name(), b.Config())
		e.Log(kvtest.Dump(e.Ctx, b))
		Ranged(e, b.Entries(e.Ctx, ">"))
	}
}
