package jsonl

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/revkv/kv/internal/base/header"
	"github.com/revkv/kv/store"
)

// eachRecord runs a benchmark for each kind of revision. All have a value in JSON.
func eachRecord(b *testing.B, run func(*testing.B, store.Record)) {
	const order = `{"id":7,"customer":"Zoë Müller","city":"東京","items":[{"sku":"A-17","count":2}],"status":"paid"}`
	plain := store.Record{Revision: 1, Operation: store.Put, Key: "orders.", Value: []byte(order), Created: 1e18}
	foreign := plain
	foreign.Key = "orders:"
	foreign.Operation |= store.ForeignKey
	withHeader := plain
	withHeader.SetHeaders(map[string][]string{"author": {"nightly-import"}})
	restored := plain
	restored.SetHeaders(header.Copy(map[string][]string{"author": {"nightly-import"}}))
	b.Run("plain", func(b *testing.B) { run(b, plain) })
	b.Run("foreign-keys", func(b *testing.B) { run(b, foreign) })
	b.Run("header", func(b *testing.B) { run(b, withHeader) })
	b.Run("copied-header", func(b *testing.B) { run(b, restored) })
}

// BenchmarkReader reads an export as a Writer writes it.
func BenchmarkReader(b *testing.B) { eachRecord(b, benchmarkReader) }

func benchmarkReader(b *testing.B, model store.Record) {
	var text bytes.Buffer
	w := NewWriter(&text)
	_ = w.Header(config{Bucket: "B"}, 1<<20, model.Operation != store.Put)
	for i := range uint64(1000) {
		r := model
		r.Revision = i + 1
		r.Key = fmt.Sprint(model.Key, i)
		_ = w.Record(r)
	}
	_ = w.Close()
	b.SetBytes(int64(text.Len()))
	for b.Loop() {
		r := NewReader(bytes.NewReader(text.Bytes()), maxValue)
		_, err := r.Header(&config{})
		for err == nil {
			_, err = r.Next()
		}
		if err != io.EOF {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/1000, "ns/record")
}

// BenchmarkWriter writes one revision.
func BenchmarkWriter(b *testing.B) { eachRecord(b, benchmarkWriter) }

func benchmarkWriter(b *testing.B, r store.Record) {
	w := NewWriter(io.Discard)
	for b.Loop() {
		if err := w.Record(r); err != nil {
			b.Fatal(err)
		}
	}
}
