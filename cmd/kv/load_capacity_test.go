package main

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// sizedRows returns a table with some of 40 keys, whose values have various sizes.
func sizedRows(random *rand.Rand, share float64) string {
	text := "key,value\n"
	for i := range 40 {
		if random.Float64() < share {
			text += fmt.Sprintf("k.%02d,%s\n", i, strings.Repeat("v", []int{1, 20, 150, 900}[random.IntN(4)]))
		}
	}
	return text
}

func (p *place) bytesOf(bucket string) int {
	var info struct{ Bytes int }
	require.NoError(p.t, json.Unmarshal([]byte(p.kv("info", bucket, "--json").out), &info))
	require.NotZero(p.t, info.Bytes)
	return info.Bytes
}

var neededBytes = regexp.MustCompile(`the load needs (\d+) bytes`)

// A load with --delete is complete if the bucket has the size that its error names, and otherwise
// changes nothing.
func TestLoadIntoABucketWithASizeLimit(t *testing.T) {
	t.Parallel()
	url, _ := serve(t, filepath.Join(t.TempDir(), "served"))
	served := &place{t: t, flags: []string{"--server", url, "--timeout", "1m"}}
	server := newServer(t)
	for _, c := range []struct {
		p        *place
		settings string
		isExact  bool // a NATS server needs room for a value beside the one that it replaces
	}{
		{newDirectory(t), "", true}, {served, "", true}, {server, "", false}, {server, "--storage memory", false}, {server, "--transactions", false},
	} {
		p := c.p
		for seed := range uint64(6) {
			random := rand.New(rand.NewPCG(seed, 0))
			add := strings.Fields(fmt.Sprint("add B --max-bucket-size 1MB --history ", 1+seed%2, " ", c.settings))
			files := []string{sizedRows(random, 0.5), sizedRows(random, 0.4), sizedRows(random, 0.9)}
			exported := tempFile(t, "old.csv", files[1])
			load := []string{"load", "B", tempFile(t, "new.csv", files[2]), "--delete"}
			if seed%3 == 2 {
				load = append(load, "--original", exported)
			}
			fill := func() {
				p.try("rm", "B", "--force")
				p.kv(add...)
				p.kv("load", "B", tempFile(t, "older.csv", files[0]))
				p.kv("load", "B", exported, "--delete")
			}
			fill()
			start, before := p.bytesOf("B"), p.values()
			p.kv(load...)
			end, after := p.bytesOf("B"), p.values()
			require.Greater(t, end, start)

			fill()
			p.kv("edit", "B", "--max-bucket-size", strconv.Itoa(start+1))
			rejected, dry := p.try(load...), p.try(append(load, "--dry-run")...)
			require.Equal(t, 1, rejected.status)
			require.Equal(t, 1, dry.status)
			require.Equal(t, before, p.values())
			require.Regexp(t, neededBytes, rejected.err)
			needed := neededBytes.FindStringSubmatch(rejected.err)
			require.Contains(t, dry.err, needed[0])
			limit, _ := strconv.Atoi(needed[1])
			if c.isExact {
				require.LessOrEqual(t, limit, end, "markers need no space")
			} else {
				require.InDelta(t, end, limit, 200, "%q %q", add, load)
				limit = end + 1100
			}

			p.kv("edit", "B", "--max-bucket-size", strconv.Itoa(limit))
			p.kv(append(load, "--dry-run")...)
			p.kv(load...)
			require.Equal(t, after, p.values())
		}
	}
}

func TestLoadReplacesAllKeysOfAFullBucket(t *testing.T) {
	t.Parallel()
	rows := func(prefix string) string {
		var text strings.Builder
		text.WriteString("key,value\n")
		for i := range maxBatchWrites + 500 {
			fmt.Fprintf(&text, "%s.%04d,%0500d\n", prefix, i, i)
		}
		return tempFile(t, "rows.csv", text.String())
	}
	for _, p := range []*place{newDirectory(t), newServer(t)} {
		p.kv("add", "B", "--max-bucket-size", "1MB")
		p.kv("load", "B", rows("old"))
		require.Contains(t, p.kv("load", "B", rows("new"), "--dry-run").err, "the file does not fit")
		require.NotContains(t, p.kv("load", "B", rows("new"), "--dry-run", "--delete").err, "Note")
		require.Contains(t, p.kv("load", "B", rows("new"), "--delete").err, "Loaded 1,500 keys into bucket B, deleted 1500\n")
	}
}

func TestLoadThatFitsDeletesLast(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B", "--max-bucket-size", "30")
	p.kv("load", "B", tempFile(t, "old.csv", "key,value\na,1\nb,12345678901234567890\nc,1\n"))
	p.kv("load", "B", tempFile(t, "new.csv", "key,value\na,12345678901234567890\nb,1\n"), "--delete")
	require.Regexp(t, `(?s)"key":"a".*"key":"b".*"key":"c"`, p.kv("export", "B").out)
}

func TestDryRunSaysThatACacheIsTooSmall(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B", "--max-bucket-size", "10", "--evict")
	require.Contains(t, p.kv("load", "B", tempFile(t, "new.csv", "key,value\na,123456\nb,123456\n"), "--dry-run").err, "would evict")
}

func TestDryRunDoesNotCountExpiredKeys(t *testing.T) {
	t.Parallel()
	p := newDirectory(t)
	p.kv("add", "B", "--max-bucket-size", "30")
	p.kv("put", "B", "a", strings.Repeat("x", 20), "--ttl", "1s")
	p.awaitExpiry()
	p.kv("load", "B", tempFile(t, "new.csv", "key,value\nb,12345678901234567890\n"), "--delete", "--dry-run")
}

func TestOverfullBucketAcceptsOnlyALoadThatItCanFinish(t *testing.T) {
	t.Parallel()
	rows := func(value string, more ...string) string {
		text := "key,value\n"
		for i := range maxBatchWrites {
			text += fmt.Sprintf("k.%d,%s\n", i, value)
		}
		return tempFile(t, "rows.csv", text+strings.Join(more, "\n"))
	}
	p := newDirectory(t)
	p.kv("add", "B")
	p.kv("load", "B", rows("long value"))
	p.kv("edit", "B", "--max-bucket-size", "100")
	require.Contains(t, p.try("load", "B", rows("short", "new,1"), "--delete").err, writtenBefore+"0 keys")
	p.kv("load", "B", rows("short"), "--delete")
}
