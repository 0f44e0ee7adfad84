package rollback

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/kvbackup"
)

// Each script reaches a branch of the proofs that the model meets too rarely. It writes one key:
//
//	1  1/3s  -     a value, one with a TTL, and a deletion
//	[1]  <1>       a write of the selected job, and of another job
//	p0n1           the record {"p":0,"n":1}
//	at             the range begins
//	hole           another key loses a revision
//	other          the job writes another key
//	gc  compact    PurgeDeletes, and the removal of garbage from the files
//	erase          Erase of all revisions; erase1 erases up to the first one
//	evict  keep1   the bucket begins to evict, or lowers its History to 1
//	wait           a minute passes
//	save           a point is saved, and the rollback uses the repository
//	rewind         the database is restored to the first point
//	recreate       the bucket is deleted and created again
//	merge          the rollback merges
var proofs = []struct {
	history      uint8
	script, want string
}{
	{5, "1 at hole [2]", "1"},
	{5, "1/1h at hole [2]", "1 with TTL"},
	{5, "1 at hole 2 [3]", "2"},
	{5, "1 at hole - [2]", "delete"},
	{5, "at hole [1]", "delete"},
	{5, "1 at [2] hole [3]", "1"},
	{5, "1 at hole [1]", "1"},
	{5, "[1] at hole [1]", ""},
	{5, "[1] at hole [1/1h]", "1"},
	{5, "[] at hole [-]", "empty"},
	{5, "1 at [-] gc [2]", "unknown"},
	{5, "at 1 [-] gc [2]", "unknown"},
	{5, "1 at [2] - gc [3]", "unknown"},
	{5, "1 at [2] 3/3s [4] wait", "1"},
	{2, "1 at [2] [3]", "unknown"},
	{2, "1 at [2] hole [3]", "unknown"},
	{2, "1 at [2] 3 4 other", "unsure"},
	{5, "1 at hole 2 other", ""},
	{5, "at hole 1 other", ""},
	{5, "1 at [2] - [3]", "delete"},

	{2, "1 at [2] [3] save", "1"},
	{1, "1 save at 2 [3] compact save", "unknown"},
	{1, "1 save at 2 [3] compact save [4] save", "unknown"},
	{1, "1 save at hole compact save [2] save", "1"},
	{1, "1 save at [2] save hole compact save [3] save", "1"},
	{1, "1 save at [-] gc compact save [2] save", "unknown"},
	{1, "1 save at [2] save [3] [4]", "unknown"},
	{1, "1 save at [2] save - gc compact save [3] save", "unknown"},
	{1, "1 save at [2] [3] compact save [4] save", "unknown"},
	{1, "1 save at [-] gc other compact save [2] save", "unknown"},
	{5, "1 save at hole 2 other compact save", ""},
	{2, "1 at [2] save 3 4 [5] compact save", "4 mixed"},
	{5, "1 at [-] save gc [2]", "1"},
	{1, "1/20s save at [2] save wait", "renewed"},
	{1, "1/3s save wait at [2] save", "delete"},
	{1, "1 at 2 3 save other", ""},
	{1, "1 save at 2 3 compact save other", "unsure"},
	{1, "1 at [2] 3 save", "later"},
	{1, "1 at [2] 3 [4] save", "3 mixed"},
	{2, "1 at [2] save 3 [4]", "3 mixed"},
	{5, "1 save at [2] 3 [4]", "3 mixed"},

	{1, "1 save erase compact save at [2] save", "delete"},
	{1, "1 save at other erase [2] save", "delete"},
	{1, "1 save at [2] erase [3] save", "unknown"},
	{1, "1 save at [2/9s] save wait [3] save", "1"},
	{1, "1 save at [-] gc [2] save", "1"},
	{1, "1 save at hole compact save erase [2] save", "unknown"},
	{3, "1 save at [2] erase1 [3] [4] [5] save", "unknown"},
	{3, "evict 1 save at [2] erase1 [3] [4] [5] save", "1"},
	{3, "1 save at [2] keep1 save", "1"},
	{3, "1 save at [-] gc [2] [3] [4] [5] save", "1"},
	{3, "1 save at [2/9s] save wait [3] [4] [5] [6] save", "1"},
	{3, "1 save at [2] [-] gc [3] [4] [5] [6] save", "1"},

	{5, "1 save 2 save rewind 3 at [4]", "another past"},
	{5, "1 save 2 3 save rewind 4 at [5]", "another past"},
	{1, "1 save recreate 2 at [3]", "another past"},
	{1, "1 save 2 save rewind 3 save at [4] save", "3"},

	{5, "1 at [2] <3> [2]", "copied"},
	{1, "1 at [2] <3> [2] save", "copied"},
	{2, "1 at [2] save <3> [2]", "copied"},
	{5, "1 at [2] <-> [2]", "copied"},
	{5, "1 at [2] 3 [2]", "3 mixed"},
	{5, "1 at [2] <3> [4]", "3 mixed"},
	{9, "1 at [2] <3> [2] 4 [5]", "4 mixed"},

	{5, "p9n1 at [p0n1] hole p0n2 merge", "p9n2"},
	{5, "p9n1 at [p0n1] p0n2 [p0n3] merge", "p9n2"},
	{5, "p9n1 at [p0n1] p0n2/1h merge", "p9n2 with TTL"},
	{5, "p9n1 at [p0n1] p9n1 merge", ""},
	{2, "p9n1 at [p0n1] p0n2 merge", "later"},
	{3, "p9n1 at p9n2 p9n3 [p0n3] p0n4 merge", "p9n4 shallow"},
	{2, "p9n1 at [p0n1] p0n2 [p0n3] merge", "p0n2 shallow"},
	{3, "p9n1 at [p0n1] p0n2 [p0n3] p0n4 save merge", "p9n4"},
	{3, "p9n1 save at p9n2 [p0n2] compact save [p1n2] p1n3 [p2n3] p2n4 p2n5 compact save merge", "later"},
	{1, "p9n1/20s save at [p0n1] p0n2 save wait merge", "later"},
	{5, "p9n1 save at [p0n1] erase1 p0n2 save merge", "later"},
	{1, "save at [p1n1] p9n1 [p0n1] erase p0n2 save merge", "later"},
	{1, "save at [p1n1/9s] save wait p9n1 [p0n1] p0n2 save merge", "p9n2"},
	{4, "p9n1 at [p0n1] save p0n2 p0n3 p0n4 p0n5 [p1n5] p1n6 compact save merge", "later"},
	{5, "p9n1 at [p0n1] p0n2 [p0n1] p0n3 merge", "p9n3"},
	{9, "p9n1 at [p0n1] <p0n0> [p0n1] p0n2 merge", "copied"},
}

func TestEachStepOfTheProofs(t *testing.T) {
	for _, c := range proofs {
		t.Run(fmt.Sprintf("history %d: %s", c.history, c.script), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { assert.Equal(t, c.want, runScript(t, c.history, c.script)) })
		})
	}
}

// runScript returns the result of the rollback after a script.
func runScript(t *testing.T, history uint8, script string) string {
	m := &incident{t: t, history: history, repository: filepath.Join(t.TempDir(), "backups")}
	m.open(t.TempDir())
	s := &Selection{Pattern: ">", By: modelJobs[:1]}
	for word := range strings.FieldsSeq(script) {
		m.perform(s, word)
		time.Sleep(time.Second)
		synctest.Wait()
	}
	plan, err := s.Plan(t.Context(), backend.Local{Bucket: m.b}, m.b)
	if err != nil {
		require.ErrorContains(t, err, "are not those of bucket B")
		return "another past"
	}
	return m.verdict(&plan)
}

// perform performs a word of a script, on the key "a".
func (m *incident) perform(s *Selection, word string) {
	ctx := m.t.Context()
	var err error
	switch word {
	case "at":
		s.After = moment.Moment{Revision: m.newest()}
	case "merge":
		s.Merges = true
	case "wait":
		time.Sleep(time.Minute)
	case "hole":
		for range m.history + 1 {
			m.writeWord("z", "0")
		}
	case "other": // so that the job has a write
		m.writeWord("y", "[0]")
	case "gc":
		err = m.b.PurgeDeletes(ctx, -time.Second)
	case "compact":
		err = m.b.Compact(ctx)
	case "erase":
		_, err = m.b.Erase(ctx, "a", m.newest())
	case "erase1":
		_, err = m.b.Erase(ctx, "a", 1)
	case "evict":
		m.b, err = m.db.UpdateBucket(ctx, kv.Config{Bucket: "B", History: m.history, Evict: true, MaxBytes: 1 << 20})
	case "keep1":
		m.b, err = m.db.UpdateBucket(ctx, kv.Config{Bucket: "B", History: 1})
	case "save":
		m.save()
		m.useRepository(s)
	case "rewind":
		require.NoError(m.t, m.db.Close())
		dir := filepath.Join(m.t.TempDir(), "restored")
		_, err = kvbackup.Restore(ctx, m.repository, m.points[0].time, dir)
		m.open(dir)
	case "recreate":
		require.NoError(m.t, m.db.DeleteBucket(ctx, "B"))
		m.b, err = m.db.CreateBucket(ctx, kv.Config{Bucket: "B", History: m.history})
	default:
		m.writeWord("a", word)
	}
	require.NoError(m.t, err, word)
}

func (m *incident) writeWord(key, word string) {
	headers := kv.Headers(map[byte]map[string][]string{'[': {"Job": {"41"}}, '<': {"Job": {"42"}}}[word[0]])
	value, ttl, hasTTL := strings.Cut(strings.Trim(word, "[]<>"), "/")
	var p, n int
	if _, err := fmt.Sscanf(value, "p%dn%d", &p, &n); err == nil {
		value = fmt.Sprintf(`{"p":%d,"n":%d}`, p, n)
	}
	op := kv.PutOp(key, []byte(value), headers)
	if hasTTL {
		d, err := time.ParseDuration(ttl)
		require.NoError(m.t, err)
		op = kv.PutOp(key, []byte(value), headers, kv.KeyTTL(d))
	}
	if value == "-" {
		op = kv.DeleteOp(key, headers)
	}
	_, err := m.b.Write(m.t.Context(), op)
	require.NoError(m.t, err)
}

// verdict applies a plan, and describes its result for the key "a".
func (m *incident) verdict(plan *WriterPlan) string {
	var words []string
	if i, found := indexOf(plan.Changes, "a"); found {
		_, err := m.b.Write(m.t.Context(), plan.Changes[i].Revert())
		require.NoError(m.t, err)
		e, err := m.b.Get(m.t.Context(), "a")
		value := strings.NewReplacer(`{"p":`, "p", `,"n":`, "n", "}", "").Replace(string(e.Value))
		switch {
		case err != nil:
			value = "delete"
		case value == "":
			value = "empty"
		case !e.Expires.IsZero():
			value += " with TTL"
		}
		words = append(words, value)
	}
	for name, keys := range map[string][]string{
		"later": plan.Spared.Later, "unsure": plan.Spared.Unsure, "unknown": plan.Unknown, "renewed": plan.Renewed,
		"copied": plan.Copied, "mixed": plan.Mixed, "shallow": plan.Shallow,
	} {
		if slices.Contains(keys, "a") {
			words = append(words, name)
		}
	}
	return strings.Join(words, " ")
}
