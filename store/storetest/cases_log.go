package storetest

import (
	"bytes"
	"math"
	"slices"
	"strings"

	"github.com/revkv/kv/store"
)

// logCases test the log of a bucket.
var logCases = []testCase{
	{
		name: "append/order", need: anyStore, run: appendOrder,
		promise: "revisions ascend within and between Appends, possibly with gaps; Append returns " +
			"ErrOrder for others",
	},
	{
		name: "append/rejected", need: durable, run: appendRejected,
		promise: "a rejected Append adds no record and trims nothing",
	},
	{
		name: "append/order after reopening", need: durable, run: appendOrderReopened,
		promise: "revisions ascend after reopening too, even if the newest ones are trimmed",
	},
	{
		name: "append/nothing", need: anyStore, run: appendNothing,
		promise: "records, trims or both can be empty in an Append",
	},
	{
		name: "append/whole", need: durable, run: appendWhole,
		promise: "a large Append is replayed completely",
	},
	{
		name: "append/private", need: durable, run: appendPrivate,
		promise: "Append copies its slices and values",
	},
	{
		name: "sync", need: anyStore, run: syncLog,
		promise: "a Syncer can sync at any time, also after nothing was appended",
	},
	{
		name: "compact", need: durable, run: compact,
		promise: "a Compacter has the same records after Compact",
	},
	{
		name: "records/empty", need: anyStore, run: recordsEmpty,
		promise: "a new log yields nothing, and its newest revision is 0",
	},
	{
		name: "records/order", need: durable, run: recordsOrder,
		promise: "each opening replays all records that are not trimmed, in ascending order",
	},
	{
		name: "records/fields", need: durable, run: recordsFields,
		promise: "all fields are replayed unchanged: operations, any time and any deadline",
	},
	{
		name: "records/binary", need: durable, run: recordsBinary,
		promise: "keys and values can be long and have any bytes, and values can be empty",
	},
	{
		name: "records/break", need: durable, run: recordsBreak,
		promise: "a caller can end the iteration over Records early",
	},
	{
		name: "records/private", need: durable, run: recordsPrivate,
		promise: "values that Records yields belong to the caller",
	},
	{
		name: "trim/gone", need: durable, run: trimGone,
		promise: "exactly the trimmed revisions are not replayed",
	},
	{
		name: "trim/same append", need: durable, run: trimSameAppend,
		promise: "an Append can trim a revision that it adds",
	},
	{
		name: "trim/unknown and repeated", need: durable, run: trimUnknown,
		promise: "Append ignores trims of unknown, trimmed and repeated revisions",
	},
	{
		name: "trim/everything", need: durable, run: trimEverything,
		promise: "the newest revision is known even if everything is trimmed",
	},
	{
		name: "newest", need: durable, run: newest,
		promise: "Newest returns the greatest revision ever appended, also after trims and reopening",
	},
	{
		name: "log/apart", need: durable, run: logsApart,
		promise: "buckets have independent logs, which can use the same revisions",
	},
	{
		name: "log/close twice", need: anyStore, run: logCloseTwice,
		promise: "a second Close of a log returns nil",
	},
	{
		name: "log/closed", need: anyStore, run: logClosed,
		promise: "after Close, Append and Records return ErrClosed",
	},
}

func appendOrder(r *trial) {
	log := r.create("b")
	r.append(log, puts(3), nil)
	r.append(log, puts(4, 5, 9), nil)
	for _, wrong := range [][]uint64{{9}, {8}, {1}, {0}, {10, 10}, {12, 11}, {9, 10}, {20, 21, 19}} {
		r.wantErr(log.Append(puts(wrong...), nil), store.ErrOrder, "append %v after 9", wrong)
	}
	r.append(log, puts(10), nil)
	r.append(log, puts(store.MaxRevision), nil)
}

func appendRejected(r *trial) {
	log := r.filled("b", 1, 2, 3)
	r.wantErr(log.Append(puts(4, 5, 5), []uint64{1, 4}), store.ErrOrder, "append 4, 5, 5")
	if n := log.Newest(); n != 3 {
		r.Fatalf("the newest revision is %d after a rejected Append, want 3", n)
	}
	r.append(log, puts(6), []uint64{2})
	r.wantRevisions(r.reopened("b"), 1, 3, 6)
}

func appendOrderReopened(r *trial) {
	log := r.filled("b", 1, 2, 7)
	r.append(log, nil, []uint64{2, 7})
	log = r.reopened("b")
	r.wantRevisions(log, 1)
	for _, wrong := range []uint64{1, 2, 6, 7} {
		r.wantErr(log.Append(puts(wrong), nil), store.ErrOrder, "append %d after 7", wrong)
	}
	r.append(log, puts(8), nil)
	r.wantRevisions(r.reopened("b"), 1, 8)
}

func appendNothing(r *trial) {
	log := r.create("b")
	r.append(log, nil, nil)
	r.append(log, puts(1, 2), nil)
	r.append(log, nil, []uint64{1})
	r.append(log, []store.Record{}, []uint64{})
}

func appendWhole(r *trial) {
	log := r.create("b")
	r.append(log, puts(upTo(5000)...), upTo(2000))
	r.wantRevisions(r.reopened("b"), upTo(5000)[2000:]...)
}

func appendPrivate(r *trial) {
	log := r.create("b")
	recs, trim := puts(1, 2, 3), []uint64{1}
	r.append(log, recs, trim)
	for i := range recs {
		for j := range recs[i].Value {
			recs[i].Value[j] = '!'
		}
	}
	clear(recs)
	trim[0] = 2
	if _, ok := log.(store.ValueReader); ok {
		r.wantValue(log, 2, valueOf(2))
	}
	r.wantRevisions(r.reopened("b"), 2, 3)
}

func recordsEmpty(r *trial) {
	log := r.create("b")
	r.wantReplay(log, nil)
	if n := log.Newest(); n != 0 {
		r.Fatalf("the newest revision of a new log is %d", n)
	}
}

func recordsOrder(r *trial) {
	log := r.create("b")
	var want []uint64
	for opening := range uint64(3) {
		for _, revisions := range [][]uint64{{1}, {2, 3, 4}, {10}, {11, 20, 21}} {
			for i := range revisions {
				revisions[i] += 100 * opening
			}
			r.append(log, puts(revisions...), nil)
			want = append(want, revisions...)
		}
		log = r.reopened("b")
		r.wantRevisions(log, want...)
	}
}

func recordsFields(r *trial) {
	log := r.create("b")
	recs := []store.Record{
		{Revision: 1, Operation: store.Put, Key: "a", Value: []byte("1"), Created: 0},
		{Revision: 2, Operation: store.Delete, Key: "a", Created: -1},
		{Revision: 3, Operation: store.Purge, Key: "b", Created: math.MaxInt64, Deadline: 1},
		{
			Revision: 4, Operation: store.Put, Key: "b", Value: []byte("4"),
			Created: math.MinInt64, Deadline: math.MaxInt64,
		},
		{Revision: 5, Operation: store.Delete, Key: "c", Created: 1, Deadline: 1_900_000_000_123_456_789},
		{Revision: store.MaxRevision, Operation: store.Put, Key: "c", Value: []byte("last"), Created: 2},
	}
	r.append(log, slices.Clone(recs), nil)
	r.wantReplay(r.reopened("b"), recs)
}

func recordsBinary(r *trial) {
	log := r.create("b")
	all := allBytes()
	keys := []string{"\x00", "a", "a\x00", "line\nline", "ü\xff", string(all), strings.Repeat("k", 4000)}
	contents := [][]byte{nil, {}, {0}, all, []byte("\r\n"), bytes.Repeat(all, 1<<10)}
	var recs []store.Record
	for _, key := range keys {
		for _, value := range contents {
			recs = append(recs, store.Record{
				Revision: uint64(len(recs) + 1), Operation: store.Put, Key: key, Value: value, Created: 1,
			})
		}
	}
	r.append(log, slices.Clone(recs), nil)
	r.wantReplay(r.reopened("b"), recs)
}

func recordsBreak(r *trial) {
	r.filled("b", 1, 2, 3)
	log := r.reopened("b")
	for replayed, err := range log.Records() {
		r.must(err, "replay")
		if replayed.Revision != 1 {
			r.Fatalf("the first revision is %d, want 1", replayed.Revision)
		}
		break
	}
	r.append(log, puts(4), nil)
	r.wantRevisions(r.reopened("b"), 1, 2, 3, 4)
}

func recordsPrivate(r *trial) {
	r.filled("b", 1, 2, 3)
	log := r.reopened("b")
	for replayed, err := range log.Records() {
		r.must(err, "replay")
		for i := range replayed.Value {
			replayed.Value[i] = '!'
		}
	}
	r.wantRevisions(r.reopened("b"), 1, 2, 3)
}

func trimGone(r *trial) {
	log := r.filled("b", 1, 2, 3, 4)
	r.append(log, puts(5), []uint64{4, 1})
	r.append(log, nil, []uint64{5})
	log = r.reopened("b")
	r.wantRevisions(log, 2, 3)
	r.append(log, puts(6), []uint64{2})
	r.wantRevisions(r.reopened("b"), 3, 6)
}

func trimSameAppend(r *trial) {
	log := r.filled("b", 1)
	r.append(log, puts(2, 3, 4), []uint64{1, 2, 3})
	r.wantRevisions(r.reopened("b"), 4)
}

func trimUnknown(r *trial) {
	log := r.filled("b", 2, 4, 6)
	r.append(log, puts(8), []uint64{1, 2, 2, 3, 0, 5, 7})
	r.append(log, nil, []uint64{2, 3, 2})
	log = r.reopened("b")
	r.wantRevisions(log, 4, 6, 8)
	r.append(log, puts(9), []uint64{2, 1})
	r.wantRevisions(r.reopened("b"), 4, 6, 8, 9)
}

func trimEverything(r *trial) {
	log := r.filled("b", 1, 2, 3)
	r.append(log, puts(4), []uint64{1, 2, 3, 4})
	for range 2 {
		log = r.reopened("b")
		r.wantReplay(log, nil)
		if n := log.Newest(); n != 4 {
			r.Fatalf("the newest revision is %d, want 4, which is trimmed", n)
		}
	}
	r.append(log, puts(5), nil)
	r.wantRevisions(r.reopened("b"), 5)
}

func newest(r *trial) {
	log := r.create("b")
	want := func(n uint64) {
		r.Helper()
		if have := log.Newest(); have != n {
			r.Fatalf("the newest revision is %d, want %d", have, n)
		}
	}
	r.append(log, puts(1, 2, 5), nil)
	want(5)
	r.append(log, nil, []uint64{5})
	want(5)
	log = r.reopened("b")
	r.wantRevisions(log, 1, 2)
	want(5)
	r.append(log, puts(9), nil)
	want(9)
	log = r.reopened("b")
	r.wantRevisions(log, 1, 2, 9)
	want(9)
}

func logsApart(r *trial) {
	a, b := r.filled("a", 1, 2, 3), r.filled("b", 1, 2, 3)
	r.append(b, nil, []uint64{2})
	r.append(a, puts(7), []uint64{1})
	r.append(b, puts(4), nil)
	r.reopen()
	r.wantRevisions(r.log("a"), 2, 3, 7)
	r.wantRevisions(r.log("b"), 1, 3, 4)
}

func logCloseTwice(r *trial) {
	log := r.filled("b", 1)
	r.must(log.Close(), "close the log")
	r.must(log.Close(), "close the log again")
}

func logClosed(r *trial) {
	log := r.filled("b", 1)
	r.must(log.Close(), "close the log")
	r.wantErr(log.Append(puts(2), nil), store.ErrClosed, "append to a closed log")
	r.wantErr(log.Append(nil, nil), store.ErrClosed, "append nothing to a closed log")
	pairs := 0
	for _, err := range log.Records() {
		pairs++
		r.wantErr(err, store.ErrClosed, "replay a closed log")
	}
	if pairs != 1 {
		r.Fatalf("a closed log yields %d pairs, want one with ErrClosed", pairs)
	}
}

func syncLog(r *trial) {
	log := r.create("b")
	if s, ok := log.(store.Syncer); ok {
		r.must(s.Sync(), "sync an empty log")
		r.append(log, puts(1), nil)
		r.must(s.Sync(), "sync")
		r.must(s.Sync(), "sync again")
	}
}

func compact(r *trial) {
	log := r.filled("b", 1, 2, 3, 4)
	r.append(log, nil, []uint64{1, 3})
	if c, ok := log.(store.Compacter); ok {
		r.must(c.Compact(r.Context()), "compact")
		if n := c.Size(); n < 0 {
			r.Fatalf("the size is %d", n)
		}
	}
	if log, ok := log.(store.ValueReader); ok {
		r.wantValue(log, 2, valueOf(2))
	}
	r.append(log, puts(5), nil)
	r.wantRevisions(r.reopened("b"), 2, 4, 5)
}
