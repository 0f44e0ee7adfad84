package kvtest_test

import (
	"strings"

	"github.com/revkv/kv/kvtest"
)

var evictMutants = []mutant{
	{"a full bucket rejects writes", "evict/oldest evict/reads evict/markers evict/absent evict/watch evict/no-limit",
		change(configure, func(op *kvtest.Op) { op.Evict = false })},
	{"every bucket evicts", "evict/switch limit/bucket",
		change(configure, func(op *kvtest.Op) { op.Evict = true })},
	{"eviction takes whole keys", "evict/revisions",
		instead("put", func(good kvtest.Place, op kvtest.Op) string {
			key, oldest := oldestRevision(good)
			answer := good.Do(op)
			if _, now := oldestRevision(good); oldest > 0 && now > oldest {
				erase(good, key)
			}
			return answer
		})},
	{"eviction comes before trimming", "evict/trim-first",
		adjust("put", func(good kvtest.Place, op *kvtest.Op) {
			if key, _ := oldestRevision(good); hasValue(good, *op) {
				erase(good, key)
			}
		})},
	{"a read makes a key younger", "evict/reads",
		instead("get", func(good kvtest.Place, op kvtest.Op) string {
			defer do(good, "put "+op.Key+" x*400")
			return good.Do(op)
		})},
	{"an evicted key leaves a marker", "evict/no-marker",
		instead("put", func(good kvtest.Place, op kvtest.Op) string {
			key, _ := oldestRevision(good)
			answer := good.Do(op)
			if key != "" && !hasHistory(good, kvtest.Op{Key: key}) {
				do(good, "purge "+key)
			}
			return answer
		})},
	{"a rejected write evicts", "evict/condition evict/too-large evict/batch",
		afterError("put create apply", "update-bucket max-bytes=1 evict")},
	{"a new configuration does not evict", "evict/lower evict/switch",
		change("update-bucket", func(op *kvtest.Op) { op.Evict = false })},
	{"a new configuration evicts before it trims", "evict/last-resort",
		adjust("update-bucket", func(good kvtest.Place, op *kvtest.Op) {
			untrimmed := *op
			untrimmed.History = 64
			good.Do(untrimmed)
		})},
	{"a full bucket takes no markers", "evict/full-markers",
		reject("delete", "bucket full", hasValue)},
	{"expired revisions occupy space", "evict/expired",
		change("put", func(op *kvtest.Op) { op.TTL = 0 })},
	{"a reopened bucket does not evict", "evict/reopen",
		instead("reopen", func(good kvtest.Place, op kvtest.Op) string {
			defer do(good, "update-bucket history=2 max-bytes=10")
			return good.Do(op)
		})},
}

// oldestRevision returns the oldest revision of the bucket with its key, or zero values.
func oldestRevision(p kvtest.Place) (key string, revision uint64) {
	dump := do(p, "dump")
	words := strings.Fields(strings.ReplaceAll(dump, "=", " "))
	if len(words) < 2 {
		return "", 0
	}
	return words[1], revisionOf(dump)
}

// erase removes a key with its history.
func erase(p kvtest.Place, key string) {
	do(p, "purge "+key)
	do(p, "purge-deletes -1s")
}
