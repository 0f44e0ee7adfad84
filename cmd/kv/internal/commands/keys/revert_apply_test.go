package keys

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// loadKeys gives n keys of bucket B with a prefix the same value.
func loadKeys(p *clitest.Place, prefix string, n int, value string, flags ...string) {
	var lines strings.Builder
	for i := range n {
		fmt.Fprintf(&lines, "%s%d=%s\n", prefix, i, value)
	}
	p.KV(append([]string{"load", "B", clitest.TempFile(p.T, "in.properties", lines.String())}, flags...)...)
}

func TestAdvisedUndoSparesWritesAtTheQuestionAndLater(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		steps(p, "add B --history 5", "put B a good", "put B a bad")
		said := confirming(t, p, clitest.Words("revert B --at 1"), func(string) { p.Step("put B order.1 paid") })
		assert.Contains(t, said, "To undo that: kv revert B --at 3 --until 4 ")
		p.Step("put B order.2 paid")
		require.True(t, runAdvice(t, said))
		assert.Equal(t, "a,bad order.1,paid order.2,paid", p.Values())
	})
}

func TestAdvisedUndoSparesWritesBetweenThoseOfTheRollback(t *testing.T) {
	t.Parallel()
	const items = 200 // more than the writes in flight, so that the last one follows the first
	for _, c := range []struct {
		end       string
		orders    int
		isAdvised bool
	}{{"", 2, true}, {" --until 400", 2, true}, {"", 11, false}} {
		p := clitest.NewServer(t)
		p.Step("add B --history 5")
		loadKeys(p, "item.", items, "good")
		loadKeys(p, "item.", items, "bad")
		interrupted := p.Before("PUB $KV.B.item.9", func() { loadKeys(p, "order.", c.orders, "paid") })
		said := interrupted.Step("revert B --at 200 --force" + c.end)
		require.Equal(t, c.isAdvised, runAdvice(t, said), said)
		if !c.isAdvised {
			assert.Contains(t, said, "because other clients have written 11 keys between its revisions 401 and 611.")
			continue
		}
		values := p.Values()
		assert.Equal(t, items, strings.Count(values, ",bad"))
		assert.Equal(t, c.orders, strings.Count(values, ",paid"))
	}
}

func TestRollbackThroughAMirrorAdvisesItsUndo(t *testing.T) {
	t.Parallel()
	p := newOrigin(t)
	addMirror(p, "M", "B", 4)
	assert.Contains(t, p.Step("revert M eu.price --at 2 --force"), "To undo that: kv revert M eu.price --at 4 --until 5 ")
}

func TestRollbackOfAFullBucketWarnsAndNamesEvictedKeys(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		value := func(digit string) string { return strings.Repeat(digit, 1000) }
		p.Step("add B --history 5 --evict --max-bucket-size 30000")
		loadKeys(p, "setting.", 5, value("1"))
		loadKeys(p, "price.", 10, value("1"))
		loadKeys(p, "price.", 10, value("2"))
		assert.NotContains(t, p.Step("revert B price.0 --at 15 --dry-run"), "evict")
		assert.Contains(t, p.Step("revert B --at 15 --dry-run"), "can evict")
		said := confirming(t, p, clitest.Words("revert B --at 15"), func(said string) { assert.Contains(t, said, "can evict") })
		assert.Contains(t, said, "has evicted 5 keys: setting.0, setting.1, setting.2, setting.3, setting.4\n")
		assert.Equal(t, 10, strings.Count(p.Values(), value("1")))
	})
}

func TestUndoIsNotAdvisedIfItsValuesAreEvicted(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	archive := filepath.Join(t.TempDir(), "good.tar")
	steps(p, "add B --history 5 --evict --max-bucket-size 1500", "put B a "+strings.Repeat("1", 1000))
	p.KV("backup", archive)
	p.Step("put B a " + strings.Repeat("2", 1000))
	said := p.KV("revert", "B", "--from", archive, "--force").Err
	assert.Contains(t, said, "Changed 1 key. No command undoes that, because the bucket has evicted values that were replaced.")
	assert.NotContains(t, said, "the bucket is full, and has evicted")
}

func TestRollbackSaysThatDeletedKeysCanBeMissing(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	steps(p, "add B --history 5", "put B tea 3", "put B milk 1", "put B tea 0", "del B milk -f", "put B new 0")
	p.WithDB(func(db *kv.DB) error {
		b, err := db.Bucket(t.Context(), "B")
		require.NoError(t, err)
		return b.PurgeDeletes(t.Context(), -time.Second)
	})
	said := p.Step("revert B milk --at 2 --until 5 --force")
	assert.Contains(t, said, "without a delete marker")
	assert.NotContains(t, said, "is different")
	assert.Contains(t, p.Step("revert B typo --at 2 --until 5"), "no key that the bucket still has matches typo")
	assert.NotContains(t, p.Step("!revert B new --at 2 --force"), "deleted keys", "the command is about one key")
	assert.Regexp(t, `"new".*deleted keys whose markers are gone`, p.Step("!diff B --at 2 --until 3"))
	assert.Regexp(t, `"new".*deleted keys whose markers are gone`, p.Step("revert B --at 2 --partial --force"))
}

func TestPatternThatSelectsNoKeyIsNoted(t *testing.T) {
	t.Parallel()
	staging := clitest.NewDirectory(t)
	steps(staging, "add B", "put B db.url staging", "put B same 1")
	backups, save := saveTo(staging)
	save()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		steps(p, "add B --history 5", "put B same 1", "put B db.url old", "put B db.url new", "put B late 1")
		for _, source := range [][]string{{"--at", "2"}, {"--at", "2", "--until", "3"}, {"--from", staging.Dir}, {"--from", backups, "--at", "now"}} {
			for _, command := range [][]string{{"diff", "B"}, {"revert", "--dry-run", "B"}} {
				run := func(pattern string) clitest.Result { return p.KV(append(append(command, pattern), source...)...) }
				r := run("db")
				assert.Empty(t, r.Out)
				assert.Contains(t, r.Err, "no key matches db in either state")
				hints := clitest.Recommended(r.Err)
				require.Len(t, hints, 1, r.Err)
				assert.Contains(t, clitest.RunWith(t, hints[0], "").Out, "db.url")
				assert.Contains(t, run("database.>").Err, "no key matches")
				assert.NotContains(t, run("same").Err, "no key matches")
				assert.NotContains(t, run("db.url").Err, "no key matches")
			}
		}
		hints := clitest.Recommended(p.KV("revert", "B", "db", "--from", backups, "--dry-run").Err)
		require.Len(t, hints, 1)
		assert.Contains(t, clitest.RunWith(t, hints[0], "").Out, "db.url")
		assert.Contains(t, p.Step("revert B db --at 2 --force"), "--force --dry-run")
		assert.Contains(t, p.Step("diff B late --at 2 --until 3"), "no key matches late")
		assert.NotContains(t, p.Step("revert B late --at 2 --until 3"), "no key matches")
		assert.Contains(t, p.Step("revert B --prefix dc --at 2"), "no key begins with dc")
		assert.NotContains(t, p.Step("revert B --at 4"), "no key")
	})
}
