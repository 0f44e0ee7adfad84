package wal

import (
	"errors"
	"iter"
	"strings"
	"sync/atomic"

	"github.com/revkv/kv/internal/disk/format"
	"github.com/revkv/kv/store"
)

// This file passes the live records of segments to the engine. It follows decodeIndexes, because a
// later segment can have the tombstone of a record.

// lendLive is filelog.Lender.LendRecords for sources whose indexes are decoded. It holds one index in
// memory at a time.
func lendLive(sources []source, visit func(*store.Replayed) error) error {
	var buffer format.IndexBuffer
	var rec store.Replayed
	for i := range sources {
		index, err := sources[i].readIndex(&buffer)
		if err != nil {
			return err
		}
		locations, next := sources[i].locations, 0
		err = index.EachEntry(func(e *format.Entry) error {
			isDead := atomic.LoadUint32(&locations[next].size)&deadFlag != 0
			next++
			if isDead {
				return nil
			}
			// Copying the whole struct would stall on store forwarding (BenchmarkOpen).
			rec.Revision, rec.Operation, rec.Key = e.Revision, e.Operation, e.Key
			rec.Created, rec.Deadline, rec.Size = e.Created, e.Deadline, e.ValueSize
			return visit(&rec)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// estimateRecords is filelog.Lender.EstimateRecords.
func (l *segmentList) estimateRecords() (records, keyLength int) {
	var keyBytes int64
	for _, seg := range l.sealed {
		records += seg.liveRecords
		keyBytes += int64(seg.liveRecords) * int64(seg.keyLength)
	}
	return records, int(keyBytes / int64(max(records, 1)))
}

// errBreak ends the lending of records when a loop over them ends.
var errBreak = errors.New("filestore: the loop has ended")

// ownRecords is store.Log.Records, given LendRecords.
func ownRecords(lend func(visit func(*store.Replayed) error) error) iter.Seq2[store.Replayed, error] {
	return func(yield func(store.Replayed, error) bool) {
		err := lend(func(lent *store.Replayed) error {
			if !yield(owned(*lent), nil) {
				return errBreak
			}
			return nil
		})
		if err != nil && err != errBreak {
			yield(store.Replayed{}, err)
		}
	}
}

// replayed returns the record of an index entry, with a copy of its key.
func replayed(e *format.Entry) store.Replayed {
	return owned(store.Replayed{Record: e.Record, Size: e.ValueSize})
}

// owned returns a lent record with a copy of its key.
func owned(rec store.Replayed) store.Replayed {
	rec.Key = strings.Clone(rec.Key)
	return rec
}
