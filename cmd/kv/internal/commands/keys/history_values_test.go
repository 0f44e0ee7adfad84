package keys

import (
	"bufio"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jedib0t/go-pretty/v6/text"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

func product(price string) string {
	return `{"name":"Organic tea","price":` + price + `,"currency":"EUR","active":true}`
}

// onTerminal returns what a command shows on a terminal, whose user declines.
func onTerminal(p *clitest.Place, width int, line string) string {
	var shown strings.Builder
	screen := &ui.Screen{
		In: strings.NewReader("n\n"), Out: bufio.NewWriter(&shown), Err: &shown,
		InTerminal: true, OutTerminal: true, Width: width,
	}
	clitest.Run(p.T.Context(), slices.Concat(clitest.Words(line), p.Flags), screen)
	return shown.String()
}

func TestChangedFieldIsVisible(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 5")
		p.KV("put", "B", "price.tea", product("3.50"))
		p.KV("put", "B", "price.mate", product("7.25"))
		p.KV("put", "B", "price.tea", product("0.00"))
		for line, want := range map[string]string{
			"history B":                     "price.tea: price: 3.50 → 0.00",
			"history B --since 2":           "price.tea: price: 3.50 → 0.00",
			"history B price.tea":           "price: 3.50 →",
			"history B price.tea --since 2": "price: 3.50 →",
			"revert B --at 2":               "│ price: 0.00 │ price: 3.50 │",
			"revert B price.tea 1":          "price: 0.00 → 3.50",
		} {
			narrow := onTerminal(p, 80, line)
			assert.Contains(t, narrow, want, line)
			assert.LessOrEqual(t, text.LongestLineLen(narrow), 80, narrow)
			assert.Contains(t, onTerminal(p, 200, line), `,"currency":"EUR",`, line)
		}
		assert.Contains(t, p.KV("undo", "B", "price.tea").Out, "price: 0.00 → 3.50")
	})
}

func TestChangedFieldIsVisibleInARepository(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups := filepath.Join(t.TempDir(), "backups")
	p.Step("add B")
	for _, price := range []string{"3.50", "0.00"} {
		p.KV("put", "B", "tea", product(price))
		p.KV("backup", backups, "--keep", "1h")
	}
	p.Flags = []string{"--dir", backups}
	assert.Contains(t, p.KV("history", "B").Out, "tea: price: 3.50 → 0.00")
	assert.Contains(t, p.KV("history", "B", "--since", "1").Out, "tea: price: 3.50 → 0.00")
	assert.Regexp(t, "newest point.*kv history.*--at", p.Step("GET events?"))
}

func TestHistoryOfOneKeyStopsParsingOnlyBeyondABucketsDepth(t *testing.T) {
	var values historyValues
	describe := func(n int) []string {
		value := fmt.Appendf(nil, `{"text":%q,"count":%d}`, strings.Repeat("x", 4000), n)
		return values.describe(kv.Entry{Key: "k", Operation: kv.Put, Value: value}, ui.CellWidth)
	}
	describe(0)
	for n := 1; n <= kv.MaxHistory; n++ {
		assert.Equal(t, []string{fmt.Sprintf("count: %d → %d", n-1, n)}, describe(n))
	}
	parsed := values.compared
	assert.Contains(t, strings.Join(describe(777), ""), "777")
	assert.Equal(t, parsed, values.compared)
}

func TestValuesWithoutAComparisonStayDistinct(t *testing.T) {
	var h historyValues
	describe := func(key, value string) []string {
		return h.describe(kv.Entry{Key: key, Operation: kv.Put, Value: []byte(value)}, 0)
	}
	describe("emptied", product("1"))
	describe("emptied", "")
	assert.Equal(t, []string{"price: 1 → 2", "compared with revision 0"}, describe("emptied", product("2")))

	padding := strings.Repeat("x", maxRemembered/8)
	for i := range 5 {
		key := fmt.Sprint(i)
		assert.NotEqual(t, describe(key, padding+"1"+padding), describe(key, padding+"2"+padding))
	}
	assert.Regexp(t, `"price":2,.* → .*"price":3,`, describe("emptied", product("3"))[0])
	assert.True(t, h.isFull)
	assert.LessOrEqual(t, h.size, maxRemembered)
}

func TestColumnsOfHistoryDoNotShift(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := clitest.NewDirectory(t)
		p.Step("add B --history 5")
		for _, pause := range []time.Duration{time.Second, time.Millisecond, 0} {
			p.Step("put B k value")
			time.Sleep(pause)
		}
		header, rows, _ := strings.Cut(p.KV("history", "B").Out, "\n")
		for row := range strings.Lines(rows) {
			require.Equal(t, strings.Index(header, "Op"), strings.Index(row, "PUT"), rows)
		}
	})
}

func TestMissingRevisionIsNoMissingKey(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B")
		p.Step("put B k 1")
		p.Step("put B k 2")
		assert.Regexp(t, "does not have.* revision 1.*keeps 1 revision per key", p.Try("get", "B", "k", "--revision", "1").Err)
		assert.Contains(t, p.Try("get", "B", "absent", "--revision", "1").Err, "key not found")
	})
}

func TestWriteAfterADeletionIsNotUnchanged(t *testing.T) {
	t.Parallel()
	inAllPlaces(t, func(t *testing.T, p *clitest.Place) {
		p.Step("add B --history 10")
		p.KV("put", "B", "tea", product("1"))
		p.Step("del B tea --force")
		for _, r := range []clitest.Result{p.KV("undo", "B", "tea"), p.KV("history", "B")} {
			assert.Contains(t, r.Out, "(as in revision 1)")
			assert.NotContains(t, r.Out, "unchanged")
		}
		assert.NotContains(t, p.KV("history", "B", "--since", "2").Out, "unchanged")
		p.KV("put", "B", "tea", product("1"))
		assert.Contains(t, p.KV("history", "B").Out, "(unchanged)")
		p.Step("del B tea --force")
		p.KV("put", "B", "tea", product("2"))
		assert.Contains(t, p.KV("history", "B").Out, "price: 1 → 2, compared with revision 4")
	})
}

func TestWriteAfterAPurgeIsNotUnchangedInARepository(t *testing.T) {
	t.Parallel()
	p := clitest.NewDirectory(t)
	backups := filepath.Join(t.TempDir(), "backups")
	p.Step("add B")
	put := []string{"put", "B", "tea", product("1")}
	for _, args := range [][]string{put, {"purge", "B", "tea", "--force"}, put} {
		p.KV(args...)
		p.KV("backup", backups, "--keep", "1h")
	}
	p.Flags = []string{"--dir", backups}
	for _, since := range []string{"0", "1", "2"} {
		assert.Contains(t, p.KV("history", "B", "--since", since).Out, "tea: (as in revision 1)", since)
	}
}

func TestWriteAfterAnExpiryOrAShortValueIsNotUnchanged(t *testing.T) {
	now := time.Now()
	long := kv.Entry{Operation: kv.Put, Revision: 1, Value: []byte(product("1")), Created: now}
	expiring := long
	expiring.Expires = now
	for _, earlier := range [][]kv.Entry{{expiring}, {long, {Operation: kv.Put, Revision: 2}}} {
		var h historyValues
		for _, e := range earlier {
			h.describe(e, 0)
		}
		assert.Equal(t, []string{"(as in revision 1)"}, h.describe(long, 0))
	}
}

// BenchmarkHistoryOfDocuments lists 6,000 revisions of JSON in which two distant fields change.
func BenchmarkHistoryOfDocuments(b *testing.B) {
	for _, lines := range []int{1, 50} {
		b.Run(fmt.Sprint("lines=", lines), func(b *testing.B) {
			filler := strings.Repeat(`{"sku":"tea","quantity":2,"note":"deliver to the back door"},`, lines)
			var entries []kv.Entry
			for i := range 6000 {
				value := fmt.Appendf(nil, `{"price":%d.50,"lines":[%snull],"updated":"2025-03-0%[1]d"}`, 1+i/1000, filler)
				entries = append(entries, kv.Entry{Key: fmt.Sprint("order.", i%1000), Operation: kv.Put, Value: value})
			}
			for b.Loop() {
				var h historyValues
				for _, e := range entries {
					h.describe(e, 0)
				}
			}
		})
	}
}
