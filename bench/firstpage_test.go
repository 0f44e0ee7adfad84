package bench

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// A ticket has about 1 kB of JSON.
type ticket struct {
	ticketHead
	ID   uuid.UUID
	Tags []string
	Body string
}

// A ticketHead has the fields that the lists of a help desk need.
type ticketHead struct {
	Customer, Assignee, Status, Subject string
	Created, Due                        time.Time
}

func (h ticketHead) head() ticketHead { return h }

// An ownID has an unmarshaler of the program, which a map calls on one goroutine.
type ownID uuid.UUID

func (id *ownID) UnmarshalText(text []byte) error { return (*uuid.UUID)(id).UnmarshalText(text) }

// BenchmarkFirstPage measures how long a service with three indexes waits for its first page after a
// restart. The time is elapsed, and the CPU time is reported besides.
func BenchmarkFirstPage(b *testing.B) {
	type withSlice struct {
		ticketHead
		Tags []string
	}
	type withUUID struct {
		ticketHead
		ID uuid.UUID
	}
	type withUnmarshaler struct {
		ticketHead
		ID ownID
	}
	each(b, []string{"kv", "kv-encrypted"}, func(b *testing.B, engine string) {
		dir, options := b.TempDir(), []kv.OpenOption{kv.SyncNever()}
		if engine == "kv-encrypted" {
			options = append(options, kv.Encrypt(encryptionKey))
		}
		open := func(b *testing.B) (*kv.DB, *kv.Bucket) {
			db, err := kv.Open(dir, options...)
			require.NoError(b, err)
			bucket, err := db.EnsureBucket(b.Context(), kv.Config{Bucket: bucketName, History: 10})
			require.NoError(b, err)
			return db, bucket
		}
		db, bucket := open(b)
		fillTickets(b, bucket, size(300_000))
		require.NoError(b, db.Close())

		b.Run("row=flat", func(b *testing.B) { measureFirstPage[ticketHead](b, open) })
		b.Run("row=slice", func(b *testing.B) { measureFirstPage[withSlice](b, open) })
		b.Run("row=uuid", func(b *testing.B) { measureFirstPage[withUUID](b, open) })
		b.Run("row=unmarshaler", func(b *testing.B) { measureFirstPage[withUnmarshaler](b, open) })
	})
}

func fillTickets(b *testing.B, bucket *kv.Bucket, n int) {
	const ticketsPerCustomer = 30
	rng := rand.New(rand.NewPCG(1, 2))
	body := strings.Repeat("The parcel arrived late. ", 30)
	_, err := typed.New[ticket](bucket).Load(b.Context(), func(yield func(string, ticket) bool) {
		for i := range n {
			created := time.Date(2026, 1, 1, 0, i, 0, 0, time.UTC)
			head := ticketHead{
				Customer: fmt.Sprint("c", i/ticketsPerCustomer), Assignee: fmt.Sprint("agent", rng.IntN(50)),
				Status: []string{"open", "pending", "closed"}[rng.IntN(3)], Subject: fmt.Sprint("Where is order ", i),
				Created: created, Due: created.Add(time.Duration(rng.IntN(72)) * time.Hour),
			}
			if !yield(fmt.Sprintf("ticket.%016X", rng.Uint64()), ticket{head, uuid.New(), []string{"shipping", "late"}, body}) {
				return
			}
		}
	})
	require.NoError(b, err)
}

func measureFirstPage[T interface{ head() ticketHead }](b *testing.B, open func(*testing.B) (*kv.DB, *kv.Bucket)) {
	type work struct{ assignee, status string }
	var spent float64
	for b.Loop() {
		b.StopTimer()
		debug.FreeOSMemory() // a new process pays for each page
		b.StartTimer()
		began := cpuTime()
		db, bucket := open(b)
		m := typed.New[T](bucket).Map("ticket.*")
		byCustomer := m.Index(func(t T, add func(string, int64)) { add(t.head().Customer, t.head().Created.UnixMilli()) })
		m.Index(func(t T, add func(work, int64)) {
			add(work{t.head().Assignee, t.head().Status}, t.head().Created.UnixMilli())
		})
		m.Index(func(t T, add func(string, int64)) { add(t.head().Status, t.head().Due.UnixMilli()) })
		rows := 0
		for _, err := range byCustomer.In("c0").Reverse().Limit(20).Rows(b.Context()) {
			require.NoError(b, err)
			rows++
		}
		spent += float64(cpuTime() - began)

		b.StopTimer()
		require.Positive(b, rows)
		require.NoError(b, db.Close())
		b.StartTimer()
	}
	b.ReportMetric(spent/float64(b.N), "cpu-ns/op")
}
