package backups

import (
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// A savedPoint is what the model knows about one run of "kv backup".
type savedPoint struct {
	price   string
	disk    int    // counts the replacements of the backup disk
	file    string // relative to the repository
	printed []string
	lost    bool
}

// A remoteModel backs up a database, and uploads each point to a remote that deletes nothing.
type remoteModel struct {
	*testing.T
	rng                *rand.Rand
	db, points, remote string
	saved              []*savedPoint
}

// printedTime matches a time as a user would copy it.
var printedTime = regexp.MustCompile(`\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)?`)

// Every time that a command prints for a point restores that point, and a restore without a time
// yields the point that was saved last. After a loss of files a restore can fail, but it yields no other
// point, unless nothing shows that the point ever existed.
func TestPrintedTimesOfMergedCopies(t *testing.T) {
	const zone = "America/New_York"
	if os.Getenv("TZ") != zone {
		t.Parallel()
		again := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		again.Env = append(os.Environ(), "TZ="+zone)
		out, err := again.CombinedOutput()
		require.NoError(t, err, "%s", out)
		return
	}
	repeatedHour := time.Date(2000, time.October, 29, 5, 0, 0, 0, time.UTC)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &remoteModel{T: t, rng: rand.New(rand.NewPCG(seed, 0)), db: t.TempDir(), points: t.TempDir(), remote: t.TempDir()}
				time.Sleep(time.Until(repeatedHour) - time.Duration(seed%2)*24*time.Hour)
				m.saveAll()
				m.checkRestores()
				for range 1 + m.rng.IntN(3) {
					m.lose(m.saved[m.rng.IntN(len(m.saved))])
					m.checkRestores()
				}
			})
		})
	}
}

func (m *remoteModel) saveAll() {
	pauses := []time.Duration{time.Millisecond, 300 * time.Millisecond, time.Second, 25 * time.Minute}
	clitest.Done(m.T, m.db, "", "add", "shop")
	disk := 0
	for i := range 12 {
		time.Sleep(pauses[m.rng.IntN(len(pauses))])
		if m.rng.IntN(6) == 0 {
			m.points = m.TempDir()
			disk++
		}
		p := &savedPoint{price: fmt.Sprint(i), disk: disk}
		clitest.Done(m.T, m.db, "", "put", "shop", "tea", p.price)
		keep := []string{"1ms", "24h"}[m.rng.IntN(2)] // the short one ends chains
		r := clitest.RunIn(m.T, m.db, "", "backup", m.points, "--keep", keep)
		require.Zero(m, r.Status, r.Err)
		_, saved, _ := strings.Cut(r.Err, "Saved")
		_, newest, _ := strings.Cut(clitest.Done(m.T, m.db, "", "verify", m.points), "Newest point")
		p.printed = []string{printedTime.FindString(saved), printedTime.FindString(newest)}
		p.file = m.upload()
		m.saved = append(m.saved, p)
	}
}

// upload copies the one point that the remote lacks, and returns its name.
func (m *remoteModel) upload() (added string) {
	files, err := filepath.Glob(filepath.Join(m.points, "*", "*.point"))
	require.NoError(m, err)
	added, err = filepath.Rel(m.points, slices.Max(files))
	require.NoError(m, err)
	target := filepath.Join(m.remote, added)
	require.NoError(m, os.MkdirAll(filepath.Dir(target), 0o700))
	require.NoError(m, os.WriteFile(target, []byte(clitest.ReadText(m.T, slices.Max(files))), 0o600))
	return added
}

func (m *remoteModel) lose(p *savedPoint) {
	p.lost = true
	require.NoError(m, os.RemoveAll(filepath.Join(m.remote, p.file)))
}

// restore returns the price in a point, and the time that the command has printed.
func (m *remoteModel) restore(flags ...string) (price, printed string, ok bool) {
	dir := filepath.Join(m.TempDir(), "restored")
	r := clitest.RunIn(m.T, dir, "", append([]string{"restore", m.remote}, flags...)...)
	if r.Status != 0 {
		return r.Err, "", false
	}
	_, restored, _ := strings.Cut(r.Err, "with the state of")
	return clitest.Done(m.T, dir, "", "get", "shop", "tea", "--raw"), printedTime.FindString(restored), true
}

func (m *remoteModel) hasLost() bool {
	return slices.ContainsFunc(m.saved, func(p *savedPoint) bool { return p.lost })
}

// isIntact reports whether point i and the earlier points of its chain exist.
func (m *remoteModel) isIntact(i int) bool {
	chain := filepath.Dir(m.saved[i].file)
	return !slices.ContainsFunc(m.saved[:i+1], func(p *savedPoint) bool { return p.lost && filepath.Dir(p.file) == chain })
}

// hasTrace reports whether point i or a later one of its repository exists.
func (m *remoteModel) hasTrace(i int) bool {
	return slices.ContainsFunc(m.saved[i:], func(p *savedPoint) bool { return !p.lost && p.disk == m.saved[i].disk })
}

func (m *remoteModel) checkRestores() {
	newest := 0
	for i, p := range m.saved {
		if !p.lost {
			newest = i
		}
		for _, at := range p.printed {
			price, printed, ok := m.restore("--at", at)
			if !m.isIntact(i) {
				require.False(m, ok && m.hasTrace(i), "--at %s is lost, but restores point %s", at, price)
				continue
			}
			require.Equal(m, p.price, price, "--at %s", at)
			if !slices.Contains(p.printed, printed) {
				p.printed = append(p.printed, printed)
			}
		}
	}
	price, _, ok := m.restore()
	inDoubt := m.hasLost() && strings.Contains(price, "in doubt") // the end of another repository is unreadable
	if ok || m.isIntact(newest) && !inDoubt {
		require.Equal(m, m.saved[newest].price, price, "the newest point")
	}
	m.checkVerify()
}

// checkVerify requires that each time in the table restores a point, and that a loss is reported.
func (m *remoteModel) checkVerify() {
	r := clitest.RunIn(m.T, m.db, "", "verify", m.remote)
	table, _, _ := strings.Cut(r.Out, "Newest point")
	for _, at := range printedTime.FindAllString(table, -1) {
		price, printed, ok := m.restore("--at", at)
		require.True(m, ok, price)
		require.Equal(m, at, printed)
	}
	for i, p := range m.saved {
		isBetweenOthers := m.hasTrace(i) && slices.ContainsFunc(m.saved[:i], func(q *savedPoint) bool { return !q.lost && q.disk == p.disk })
		if p.lost && isBetweenOthers {
			require.True(m, r.Status != 0 || strings.Contains(r.Out, "Missing"), "point %d is lost:\n%s", i, r.Out)
		}
	}
	if !m.hasLost() {
		require.Zero(m, r.Status, r.Err)
		require.NotContains(m, r.Out, "Missing")
	}
}
