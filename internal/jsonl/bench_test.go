package jsonl

import (
	"bytes"
	"fmt"
	"io"
	"testing"

	"github.com/revkv/kv/store"
)

// BenchmarkReader reads an export as a Writer writes it. Lines with a flag have a parser of their own.
func BenchmarkReader(b *testing.B) {
	b.Run("common", func(b *testing.B) { benchmarkReader(b, store.Put, "orders.") })
	b.Run("foreign-keys", func(b *testing.B) { benchmarkReader(b, store.Put|store.ForeignKey, "orders:") })
}

func benchmarkReader(b *testing.B, op store.Operation, prefix string) {
	var text bytes.Buffer
	w := NewWriter(&text)
	_ = w.Header(config{Bucket: "B"}, 1<<20, op != store.Put)
	for i := range uint64(1000) {
		_ = w.Record(store.Record{Revision: i + 1, Operation: op, Key: fmt.Sprint(prefix, i), Value: bytes.Repeat([]byte("v"), 128), Created: int64(i)})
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
func BenchmarkWriter(b *testing.B) {
	w := NewWriter(io.Discard)
	r := store.Record{Revision: 1, Operation: store.Put, Key: "orders.1", Value: bytes.Repeat([]byte("v"), 128), Created: 1e18}
	for b.Loop() {
		if err := w.Record(r); err != nil {
			b.Fatal(err)
		}
	}
}
