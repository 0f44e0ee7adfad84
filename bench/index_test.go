package bench

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/hashicorp/go-memdb"
	"github.com/stretchr/testify/require"
	"github.com/tidwall/buntdb"

	"github.com/revkv/kv"
	"github.com/revkv/kv/typed"
)

// BenchmarkIndex keeps records with an index by customer and one by due time, and reports CPU time.
// The start opens the files and builds both indexes. go-memdb has no files: it decodes and inserts
// the records at its start, and encodes nothing for a write.
func BenchmarkIndex(b *testing.B) {
	const recordsPerCustomer = 20
	n := size(200_000)
	customers := n / recordsPerCustomer
	each(b, []string{"kv", "buntdb", "go-memdb"}, func(b *testing.B, engine string) {
		rng := rand.New(rand.NewPCG(1, 2))
		s := webhookStores[engine](b.TempDir())
		fillWebhooks(b, s, n, func(int) webhook { return newWebhook(rng, rng.IntN(customers)) })
		b.Run("op=start", func(b *testing.B) { measureStart(b, s, n) })

		require.NoError(b, s.start())
		b.Run("op=query", func(b *testing.B) {
			measureCPU(b, func() error {
				_, err := s.ofCustomer(fmt.Sprint("c", rng.IntN(customers)))
				return err
			})
		})
		b.Run("op=write", func(b *testing.B) {
			measureCPU(b, func() error {
				err := s.put(webhookKey(rng.IntN(n)), newWebhook(rng, rng.IntN(customers)))
				_, queryErr := s.firstDue()
				return errors.Join(err, queryErr)
			})
		})
		require.NoError(b, s.close())
	})
}

// BenchmarkUniqueIndex is the start of BenchmarkIndex with a customer for each record.
func BenchmarkUniqueIndex(b *testing.B) {
	n := size(200_000)
	each(b, []string{"kv", "buntdb", "go-memdb"}, func(b *testing.B, engine string) {
		rng := rand.New(rand.NewPCG(1, 2))
		s := webhookStores[engine](b.TempDir())
		fillWebhooks(b, s, n, func(i int) webhook { return newWebhook(rng, i) })
		b.Run("op=start", func(b *testing.B) { measureStart(b, s, n) })
	})
}

func TestIndexesOfAllEnginesFindTheSame(t *testing.T) {
	for engine, newStore := range webhookStores {
		s := newStore(t.TempDir())
		fillWebhooks(t, s, 10, func(i int) webhook {
			return webhook{Customer: fmt.Sprint("c", i%3), Due: int64(100 - i), Status: "open"}
		})
		require.NoError(t, s.start())
		require.NoError(t, s.put(webhookKey(9), webhook{Customer: "c1", Due: 200, Status: "open"}))
		found, err := s.ofCustomer("c1")
		require.NoError(t, err)
		require.Equal(t, 4, found, engine)
		first, err := s.firstDue()
		require.NoError(t, err)
		require.EqualValues(t, 92, first.Due, engine)
		require.NoError(t, s.close())
	}
}

// measureCPU reports the CPU time of an operation, after a warm-up. The first writes after a start
// create a file and split full nodes.
func measureCPU(b *testing.B, op func() error) {
	for range size(20_000) {
		require.NoError(b, op())
	}
	runtime.GC()
	began := cpuTime()
	for b.Loop() {
		if err := op(); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric(float64(cpuTime()-began)/float64(b.N), "ns/op")
}

func measureStart(b *testing.B, s webhookStore, records int) {
	for b.Loop() {
		before := heap()
		began := cpuTime()
		require.NoError(b, s.start())
		b.ReportMetric(float64(cpuTime()-began), "ns/op")
		b.ReportMetric(float64(heap()-before)/float64(records), "B/key")
		require.NoError(b, s.close())
	}
}

// A webhook has about 230 bytes of JSON.
type webhook struct {
	Customer string
	Due      int64
	Status   string
	URL      string
	Body     string
}

func newWebhook(rng *rand.Rand, customer int) webhook {
	body := fmt.Sprintf("%0120d", rng.Uint64())
	return webhook{fmt.Sprint("c", customer), rng.Int64N(1e9), "open", "https://example.com/hooks/orders", body}
}

func webhookKey(i int) string { return fmt.Sprint("job.", i) }

// A webhookStore keeps its records between close and start. Its queries decode what they find.
type webhookStore interface {
	open() error  // without indexes, to be filled
	start() error // with indexes
	put(key string, w webhook) error
	ofCustomer(customer string) (found int, err error)
	firstDue() (webhook, error)
	close() error // frees the memory of the engine
}

var webhookStores = map[string]func(dir string) webhookStore{
	"kv":       func(dir string) webhookStore { return &kvWebhooks{dir: dir} },
	"buntdb":   func(dir string) webhookStore { return &buntWebhooks{file: filepath.Join(dir, "bunt.db")} },
	"go-memdb": func(string) webhookStore { return &memdbWebhooks{} },
}

func fillWebhooks(tb testing.TB, s webhookStore, n int, record func(i int) webhook) {
	require.NoError(tb, s.open())
	for i := range n {
		require.NoError(tb, s.put(webhookKey(i), record(i)))
	}
	require.NoError(tb, s.close())
}

type kvWebhooks struct {
	dir               string
	db                *kv.DB
	bucket            *typed.Bucket[webhook]
	byCustomer, byDue *typed.Index[webhook, string, int64]
}

func (s *kvWebhooks) open() (err error) {
	if s.db, err = kv.Open(s.dir, kv.SyncNever()); err != nil {
		return err
	}
	b, err := s.db.CreateBucket(context.Background(), kv.Config{Bucket: bucketName})
	s.bucket = typed.New[webhook](b)
	return err
}

func (s *kvWebhooks) start() error {
	if err := s.open(); err != nil {
		return err
	}
	m := s.bucket.Map(">")
	s.byCustomer = m.Index(func(w webhook, add func(string, int64)) { add(w.Customer, w.Due) })
	s.byDue = m.Index(func(w webhook, add func(string, int64)) { add(w.Status, w.Due) })
	_, err := s.firstDue() // builds both indexes
	return err
}

func (s *kvWebhooks) put(key string, w webhook) error {
	_, err := s.bucket.Put(context.Background(), key, w)
	return err
}

func (s *kvWebhooks) ofCustomer(customer string) (found int, err error) {
	for _, err := range s.byCustomer.In(customer).Rows(context.Background()) {
		if err != nil {
			return 0, err
		}
		found++
	}
	return found, nil
}

func (s *kvWebhooks) firstDue() (webhook, error) {
	for row, err := range s.byDue.In("open").Limit(1).Rows(context.Background()) {
		return row.Value, err
	}
	return webhook{}, errNotFound
}

func (s *kvWebhooks) close() error {
	err := s.db.Close()
	*s = kvWebhooks{dir: s.dir}
	return err
}

type buntWebhooks struct {
	file string
	db   *buntdb.DB
}

func (s *buntWebhooks) open() (err error) {
	if s.db, err = buntdb.Open(s.file); err != nil {
		return err
	}
	return s.db.SetConfig(buntdb.Config{SyncPolicy: buntdb.Never, AutoShrinkDisabled: true})
}

func (s *buntWebhooks) start() error {
	if err := s.open(); err != nil {
		return err
	}
	return errors.Join(
		s.db.CreateIndex("customer", "*", buntdb.IndexJSONCaseSensitive("Customer")),
		s.db.CreateIndex("due", "*", buntdb.IndexJSON("Due")),
	)
}

func (s *buntWebhooks) put(key string, w webhook) error {
	value, err := json.Marshal(w)
	if err != nil {
		return err
	}
	return s.db.Update(func(tx *buntdb.Tx) error {
		_, _, err := tx.Set(key, string(value), nil)
		return err
	})
}

func (s *buntWebhooks) ofCustomer(customer string) (found int, err error) {
	var decodeErr error
	err = s.db.View(func(tx *buntdb.Tx) error {
		return tx.AscendEqual("customer", `{"Customer":"`+customer+`"}`, func(_, value string) bool {
			found++
			decodeErr = json.Unmarshal([]byte(value), new(webhook))
			return decodeErr == nil
		})
	})
	return found, errors.Join(err, decodeErr)
}

func (s *buntWebhooks) firstDue() (first webhook, err error) {
	decodeErr := errNotFound
	err = s.db.View(func(tx *buntdb.Tx) error {
		return tx.Ascend("due", func(_, value string) bool {
			decodeErr = json.Unmarshal([]byte(value), &first)
			return false
		})
	})
	return first, errors.Join(err, decodeErr)
}

func (s *buntWebhooks) close() error { return s.db.Close() }

type memdbWebhooks struct {
	encoded [][]byte     // the rows of the fill, in place of a file
	db      *memdb.MemDB // nil during the fill
}

type memdbWebhook struct {
	Key string
	webhook
}

func (s *memdbWebhooks) open() error { return nil }

func (s *memdbWebhooks) start() (err error) {
	s.db, err = memdb.NewMemDB(&memdb.DBSchema{Tables: map[string]*memdb.TableSchema{
		memdbTable: {Name: memdbTable, Indexes: map[string]*memdb.IndexSchema{
			"id":       {Name: "id", Unique: true, Indexer: &memdb.StringFieldIndex{Field: "Key"}},
			"customer": {Name: "customer", Indexer: &memdb.StringFieldIndex{Field: "Customer"}},
			"due":      {Name: "due", Indexer: &memdb.IntFieldIndex{Field: "Due"}},
		}},
	}})
	if err != nil {
		return err
	}
	txn := s.db.Txn(true)
	defer txn.Abort() // does nothing after Commit
	for _, data := range s.encoded {
		row := new(memdbWebhook)
		if err := json.Unmarshal(data, row); err != nil {
			return err
		}
		if err := txn.Insert(memdbTable, row); err != nil {
			return err
		}
	}
	txn.Commit()
	return nil
}

func (s *memdbWebhooks) put(key string, w webhook) error {
	row := &memdbWebhook{key, w}
	if s.db == nil {
		data, err := json.Marshal(row)
		s.encoded = append(s.encoded, data)
		return err
	}
	txn := s.db.Txn(true)
	defer txn.Abort()
	if err := txn.Insert(memdbTable, row); err != nil {
		return err
	}
	txn.Commit()
	return nil
}

func (s *memdbWebhooks) ofCustomer(customer string) (found int, err error) {
	rows, err := s.db.Txn(false).Get(memdbTable, "customer", customer)
	if err != nil {
		return 0, err
	}
	for rows.Next() != nil {
		found++
	}
	return found, nil
}

func (s *memdbWebhooks) firstDue() (webhook, error) {
	rows, err := s.db.Txn(false).LowerBound(memdbTable, "due", int64(math.MinInt64))
	if err != nil {
		return webhook{}, err
	}
	row, ok := rows.Next().(*memdbWebhook)
	if !ok {
		return webhook{}, errNotFound
	}
	return row.webhook, nil
}

func (s *memdbWebhooks) close() error {
	s.db = nil
	return nil
}
