package kvtest_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

// Mutants test the specification: each is a place with a defect that some scripts have to find.
var mutants = slices.Concat(writeMutants, readMutants, watchMutants, timeMutants, bucketMutants, evictMutants)

type mutant struct {
	name    string
	scripts string // all of these find the defect: "update/stale update/one-wins"
	defect  defect
}

// A defect makes a bad place from a good one.
type defect func(good kvtest.Place) kvtest.Place

// Every script finds a defect.
func TestMutants(t *testing.T) {
	scripts := map[string]kvtest.Script{}
	for file, list := range kvtest.Specification() {
		for _, s := range list {
			scripts[file+"/"+s.Name] = s
		}
	}
	tested := map[string]bool{}
	for _, m := range mutants {
		for name := range strings.FieldsSeq(m.scripts) {
			tested[name] = true
			t.Run(name+"/"+m.name, func(t *testing.T) {
				require.Contains(t, scripts, name)
				synctest.Test(t, func(t *testing.T) {
					err := scripts[name].Test(m.defect(goodPlace(t)))
					require.Error(t, err)
					require.NotErrorIs(t, err, errors.ErrUnsupported)
					t.Log(err)
				})
			})
		}
	}
	for name := range scripts {
		assert.True(t, tested[name], "no mutant for %s", name)
	}
}

// goodPlace returns a place that has every operation.
func goodPlace(t *testing.T) kvtest.Place {
	disk := crashfs.New()
	p, err := kvtest.OpenEngine(func() (*kv.DB, error) { return kv.Open("db", kv.FileSystem(disk)) })
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, p.DB().Close()) })
	return p
}

// A placeFunc is a place that is a function.
type placeFunc func(op kvtest.Op) (answer string)

func (do placeFunc) Do(op kvtest.Op) string { return do(op) }

// The operations of these functions are names with spaces between them: "put create".

// instead executes a function instead of operations.
func instead(of string, do func(good kvtest.Place, op kvtest.Op) string) defect {
	return func(good kvtest.Place) kvtest.Place {
		return placeFunc(func(op kvtest.Op) string {
			if slices.Contains(strings.Fields(of), op.Do) {
				return do(good, op)
			}
			return good.Do(op)
		})
	}
}

// turn executes operations as another one. To do nothing, turn them into "sleep".
func turn(from, into string) defect {
	return turnIf(from, into, func(kvtest.Place, kvtest.Op) bool { return true })
}

// turnIf is turn under a condition.
func turnIf(from, into string, condition func(good kvtest.Place, op kvtest.Op) bool) defect {
	return instead(from, func(good kvtest.Place, op kvtest.Op) string {
		if condition(good, op) {
			if op.Do = into; into == "sleep" {
				op = kvtest.Op{Do: into}
			}
		}
		return good.Do(op)
	})
}

// reject answers operations with an error under a condition.
func reject(do, err string, condition func(good kvtest.Place, op kvtest.Op) bool) defect {
	return instead(do, func(good kvtest.Place, op kvtest.Op) string {
		if condition(good, op) {
			return "error: " + err
		}
		return good.Do(op)
	})
}

// change changes operations before they are executed.
func change(do string, f func(op *kvtest.Op)) defect {
	return instead(do, func(good kvtest.Place, op kvtest.Op) string {
		f(&op)
		return good.Do(op)
	})
}

// answer changes the answers to operations.
func answer(to string, f func(answer string) string) defect {
	return instead(to, func(good kvtest.Place, op kvtest.Op) string { return f(good.Do(op)) })
}

// edit replaces a regular expression in the answers to operations.
func edit(to, pattern, replacement string) defect {
	return answer(to, func(a string) string { return regexp.MustCompile(pattern).ReplaceAllString(a, replacement) })
}

// adjust is change with a look at the place.
func adjust(do string, f func(good kvtest.Place, op *kvtest.Op)) defect {
	return instead(do, func(good kvtest.Place, op kvtest.Op) string {
		f(good, &op)
		return good.Do(op)
	})
}

// afterError executes another operation when one of these was rejected.
func afterError(of, text string) defect {
	return instead(of, func(good kvtest.Place, op kvtest.Op) string {
		answer := good.Do(op)
		if isError(answer) {
			do(good, text)
		}
		return answer
	})
}

// do executes an operation in its text form.
func do(p kvtest.Place, text string) (answer string) {
	op, err := kvtest.ParseOp(text)
	if err != nil {
		panic(err)
	}
	return p.Do(op)
}

func isError(answer string) bool { return strings.HasPrefix(answer, "error") }

// last returns the last line of the answer to an operation.
func last(p kvtest.Place, text string) string {
	answer := do(p, text)
	return answer[strings.LastIndex(answer, "\n")+1:]
}

// newest returns the last revision of the answer to an operation, or 0.
func newest(p kvtest.Place, text string) uint64 { return revisionOf(last(p, text)) }

func revisionOf(entry string) (revision uint64) {
	_, _ = fmt.Sscan(entry, &revision)
	return revision
}

// Conditions.

func hasValue(p kvtest.Place, op kvtest.Op) bool   { return !isError(do(p, "get "+op.Key)) }
func hasHistory(p kvtest.Place, op kvtest.Op) bool { return !isError(do(p, "history "+op.Key)) }

// isKept reports whether the revision of an operation is a kept value of its key.
func isKept(p kvtest.Place, op kvtest.Op) bool {
	return !isError(p.Do(kvtest.Op{Do: "get-revision", Key: op.Key, Revision: op.Revision}))
}

func not(condition func(kvtest.Place, kvtest.Op) bool) func(kvtest.Place, kvtest.Op) bool {
	return func(p kvtest.Place, op kvtest.Op) bool { return !condition(p, op) }
}
