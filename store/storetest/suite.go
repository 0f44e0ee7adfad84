// Package storetest tests implementations of package store.
//
// [Run] has a case for each promise of package store. It tests the optional interfaces that an
// implementation has, so assert them at compile time. A store.Volatile does not have to keep
// records.
//
//	func TestStore(t *testing.T) {
//		storetest.Run(t, func(t testing.TB) storetest.Place {
//			dir := t.TempDir()
//			return func() (store.Backend, error) { return filestore.Open(dir, filestore.Options{}) }
//		})
//	}
//
// [Disk] is an implementation in memory for tests of the engine, which can block its calls and
// make them fail.
package storetest

import (
	"slices"
	"testing"

	"github.com/revkv/kv/store"
)

// A Place opens a backend. Each call opens the same buckets. The suite closes the previous backend
// first.
type Place func() (store.Backend, error)

// Run tests an implementation. newPlace returns a new, empty place for each case.
func Run(t *testing.T, newPlace func(testing.TB) Place) {
	for i := range cases {
		c := &cases[i]
		t.Run(c.name, func(t *testing.T) { c.check(t, newPlace(t)) })
	}
}

// A need is a level of capability that a case requires. Each level includes the lower ones.
type need int

const (
	anyStore need = iota
	durable       // appends outlive the backend
	values        // durable, and the logs are ValueReaders
)

// A testCase tests one promise.
type testCase struct {
	name    string
	promise string // printed if the case fails
	need    need
	run     func(*trial)
}

var cases = slices.Concat(logCases, valueCases, backendCases)

// check runs the case on an empty place.
func (c *testCase) check(t testing.TB, place Place) {
	t.Helper()
	defer func() {
		if t.Failed() {
			t.Logf("the promise is: %s", c.promise)
		}
	}()
	r := &trial{TB: t, place: place}
	r.open()
	if r.capability() < c.need {
		if c.need == durable {
			t.Skip("the store is volatile")
		}
		t.Skip("the store is not a ValueReader")
	}
	c.run(r)
	r.close()
}
