package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRevertReportsEvictionsAfterEvictIsTurnedOff(t *testing.T) {
	test := func(t *testing.T, kv func(string) result) {
		succeeded(t, kv("add B --history 3 --max-bucket-size 8KiB --evict --transactions"))
		for _, key := range []string{"victim", "a"} {
			succeeded(t, kv("put B "+key+" "+strings.Repeat("x", 3000)))
		}
		succeeded(t, kv("put B b "+strings.Repeat("x", 3000))) // evicts the victim
		require.NotContains(t, succeeded(t, kv("edit B --no-evict")).err, "Note")
		succeeded(t, kv("put B b overwritten"))

		require.Contains(t, kv("revert B --at 2 --dry-run").err, "--partial")
		require.Contains(t, succeeded(t, kv("revert B --at 3 --dry-run")).out, "overwritten")
	}
	onBothBackends(t, test)
	t.Run("nats", func(t *testing.T) {
		url := startNATS(t, "").ClientURL()
		test(t, func(line string) result { return runOn(t, url, "", words(line)...) })
	})
}
