package keys

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

const jobHeader = "Job: sweeper"

// A jobWrite is a put, or a marker if the value is "".
type jobWrite struct {
	key, value string
	isOfJob    bool
}

// A jobIncident is a bucket to which a job and other clients have written, and its model.
type jobIncident struct {
	*clitest.Place
	random     *rand.Rand
	backups    string
	save       func()
	writes     []jobWrite // by revision, from 1
	hasRemoved bool       // markers were removed
}

func (m *jobIncident) state() map[string]string {
	state := map[string]string{}
	for _, w := range m.writes {
		state[w.key] = w.value
	}
	maps.DeleteFunc(state, func(_, value string) bool { return value == "" })
	return state
}

func valuesOf(p *clitest.Place) map[string]string {
	values := map[string]string{}
	for pair := range strings.FieldsSeq(p.Values()) {
		key, value, _ := strings.Cut(pair, ",")
		values[key] = value
	}
	return values
}

func (m *jobIncident) randomKey() string {
	return fmt.Sprint([]string{"a.", "a.", "b."}[m.random.IntN(3)], m.random.IntN(6))
}

// write writes a random key. It sometimes saves a point, or removes all markers if mayRemove is
// set.
func (m *jobIncident) write(isOfJob, mayRemove bool) {
	w := jobWrite{m.randomKey(), fmt.Sprint("v", len(m.writes)+1), isOfJob}
	words := []string{"put", "B", w.key, w.value}
	if m.state()[w.key] != "" && m.random.IntN(4) == 0 {
		w.value = ""
		words = []string{"del", "B", w.key, "--force"}
		if mayRemove && m.random.IntN(3) == 0 {
			words[0] = "purge"
		}
	}
	if isOfJob {
		words = append(words, "--header", jobHeader)
	} else if m.random.IntN(2) == 0 {
		words = append(words, "--header", "Job: other")
	}
	m.KV(words...)
	m.writes = append(m.writes, w)
	if m.random.IntN(6) == 0 {
		m.save()
	}
	if mayRemove && m.random.IntN(15) == 0 {
		m.KV("compact", "B", "--force")
		m.hasRemoved = true
	}
}

// undone returns the value of a key after the job's writes between two revisions are undone, and
// reports whether the job has written the key, and whether another write has followed.
func (m *jobIncident) undone(key string, after, until int) (value string, isTouched, isOvertaken bool) {
	for i, w := range m.writes {
		switch {
		case w.key != key:
		case w.isOfJob && i >= after && i < until:
			isTouched, isOvertaken = true, false
		default:
			value, isOvertaken = w.value, isTouched
		}
	}
	return value, isTouched, isOvertaken
}

// namedIn returns the keys in the notes of a message that begin with a text.
func namedIn(said, beginning string) (keys []string) {
	for _, match := range regexp.MustCompile(`(?m)`+beginning+`.* keys?\): (.*)$`).FindAllStringSubmatch(said, -1) {
		keys = append(keys, strings.Split(match[1], ", ")...)
	}
	return keys
}

// check undoes the job beside a continuous writer, and returns the number of restored keys. If
// isExact is set, the command must know every state.
func (m *jobIncident) check(after, until int, pattern string, isExact bool, flags ...string) (restored int) {
	t, before := m.T, m.state()
	words := append([]string{"revert", "B", pattern, "--at", fmt.Sprint(after), "--by", jobHeader, "--force"}, flags...)
	concurrent := map[string]string{}
	busy := []string{m.randomKey(), m.randomKey()}
	stop := keepWriting(t, func(n int) {
		key := fmt.Sprint("a.order.", n)
		if n < len(busy) {
			key = busy[n]
		}
		concurrent[key] = fmt.Sprint("concurrent", n)
		assert.Zero(t, m.Try("put", "B", key, concurrent[key]).Status)
	})
	r := m.Try(words...)
	if r.Status != 0 && !isExact && strings.Contains(r.Err, "--partial") {
		r = m.Try(append(words, "--partial")...)
	}
	stop()
	context := fmt.Sprintf("%q after %v:\n%s", words, m.writes, r.Err)
	values := valuesOf(m.Place)
	if r.Status != 0 {
		require.False(t, isExact, context)
		require.Regexp(t, "no write in the range has the header|no key can be restored", r.Err, context)
		maps.Copy(before, concurrent)
		require.Equal(t, before, values, context)
		return 0
	}
	for key, value := range concurrent {
		require.Equal(t, value, values[key], context)
	}
	keys := map[string]bool{}
	for _, w := range m.writes {
		keys[w.key] = true
	}
	for key := range keys {
		want, isTouched, isOvertaken := m.undone(key, after, until)
		isTouched = isTouched && strings.HasPrefix(key, strings.TrimSuffix(pattern, ">"))
		isNamed := slices.Contains(namedIn(r.Err, "Left "), key)
		switch {
		case !isTouched:
			require.NotContains(t, namedIn(r.Err, "Left alone, because"), key, context)
			require.False(t, isNamed && isExact, "%s in %s", key, context)
			require.True(t, concurrent[key] != "" || values[key] == before[key], "%s in %s", key, context)
		case concurrent[key] != "":
		case isOvertaken:
			require.Equal(t, before[key], values[key], "%s in %s", key, context)
			require.True(t, isNamed || m.hasRemoved, "%s in %s", key, context)
		case values[key] != want:
			require.False(t, isExact, "%s in %s", key, context)
			require.Equal(t, before[key], values[key], "%s in %s", key, context)
			require.True(t, isNamed || before[key] == "" && strings.Contains(r.Err, "has disappeared"), "%s in %s", key, context)
		case want != before[key]:
			restored++
		}
	}
	require.NotContains(t, m.Try(append(words, "--partial")...).Err, "Changed", "a repetition of %s", context)
	if runAdvice(t, r.Err) {
		maps.Copy(before, concurrent)
		require.Equal(t, before, valuesOf(m.Place), "the undo of %s", context)
	}
	return restored
}

func TestWritesOfAJobAreUndoneAsInAModel(t *testing.T) {
	t.Parallel()
	var restored atomic.Int64
	t.Cleanup(func() { assert.NotZero(t, restored.Load(), "no command has restored a trimmed state") })
	inBusyPlaces(t, testsize.Pick(4, 60), func(p *clitest.Place, seed uint64) {
		m := &jobIncident{Place: p, random: rand.New(rand.NewPCG(seed, 3))}
		m.backups, m.save = saveTo(p)
		history, fromBackup, mayRemove := []int{64, 1, 2}[seed%3], seed%6 == 1 || seed%6 == 2 || seed%12 > 8, seed%4 == 3
		m.KV("edit", "B", "--history", fmt.Sprint(history), "--force")
		for range 10 {
			m.write(m.random.IntN(4) == 0, mayRemove) // an earlier run of the job was correct
		}
		m.save()
		after := len(m.writes)
		for range 25 {
			m.write(m.random.IntN(3) > 0, mayRemove)
		}
		until := len(m.writes)
		var flags []string
		if m.random.IntN(3) == 0 {
			until -= m.random.IntN(8)
			flags = append(flags, "--until", fmt.Sprint(until))
		}
		if m.random.IntN(2) == 0 {
			m.save()
		}
		if fromBackup {
			flags = append(flags, "--from", m.backups)
		}
		isExact := history == 64 && !mayRemove
		n := m.check(after, until, []string{">", "a.>"}[m.random.IntN(2)], isExact, flags...)
		if history == 1 && fromBackup {
			restored.Add(int64(n))
		}
	})
}
