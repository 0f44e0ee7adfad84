package engine_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestRenewalsIncludeAKeyThatMayHaveOutlivedAWriteOfTheRange(t *testing.T) {
	type row struct {
		script      string
		first, last uint64
		want        bool
	}
	runCases(t, map[string]row{
		"in order":             {"put a 9, put a 10, put a", 2, 2, true},
		"between values":       {"put a, put a 10, put a", 2, 2, true},
		"after a marker":       {"delete a, put a 10, put a", 2, 2, true},
		"before the range":     {"put a, put a 10, put a, put b 11, put b", 4, 4, false},
		"after the range":      {"put a, put b 9, put b, put a 10, put a", 2, 2, false},
		"of another key":       {"put a, put b 10, put b, put a", 2, 2, false},
		"new key":              {"put b 10, put b, put a", 1, 1, false},
		"key that had expired": {"put a 2, put b, put b, put a", 1, 1, false},
	}, func(t *testing.T, c row) {
		b := setup{role: asWriter, script: c.script}.open(t)
		require.Equal(t, c.want, b.view().Renewals(c.first, c.last, time.Time{}).MayInclude("a"))
	})
}

func TestFallingTTLsCauseFewSaves(t *testing.T) {
	runCases(t, map[string]string{
		"rising lives":  "put a 17, put a, put b 16, put b, put c 15, put c, put d 14, put d",
		"falling lives": "put a 12, put a, put b 13, put b, put c 14, put c, put d 15, put d",
	}, func(t *testing.T, script string) {
		b := setup{role: asWriter, script: script}.open(t)
		require.LessOrEqual(t, b.saves.Load(), int32(2))
		require.LessOrEqual(t, b.saved.Load().Losses.ShortestLife, 8*time.Second)
	})
}
