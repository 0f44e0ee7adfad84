package bench

import (
	"bytes"

	"github.com/hashicorp/go-memdb"
)

// memdbEngine is one table of go-memdb with an index of keys. Each write is a transaction. go-memdb keeps and
// returns pointers, so values are copied here.
type memdbEngine struct{ db *memdb.MemDB }

// memdbRow is immutable after its insertion.
type memdbRow struct {
	Key   string
	value []byte
}

const memdbTable = "bench"

func openMemDB(options) (engine, error) {
	db, err := memdb.NewMemDB(&memdb.DBSchema{Tables: map[string]*memdb.TableSchema{
		memdbTable: {Name: memdbTable, Indexes: map[string]*memdb.IndexSchema{
			"id": {Name: "id", Unique: true, Indexer: &memdb.StringFieldIndex{Field: "Key"}},
		}},
	}})
	return &memdbEngine{db}, err
}

func (m *memdbEngine) put(key string, value []byte) error {
	return m.fill(func(put func(string, []byte) error) error { return put(key, value) })
}

func (m *memdbEngine) fill(write func(func(string, []byte) error) error) error {
	txn := m.db.Txn(true)
	defer txn.Abort() // does nothing after Commit
	err := write(func(key string, value []byte) error {
		return txn.Insert(memdbTable, &memdbRow{key, bytes.Clone(value)})
	})
	if err != nil {
		return err
	}
	txn.Commit()
	return nil
}

func (m *memdbEngine) get(key string) ([]byte, error) {
	found, err := m.db.Txn(false).First(memdbTable, "id", key)
	if err != nil {
		return nil, err
	}
	if found == nil {
		return nil, errNotFound
	}
	return bytes.Clone(found.(*memdbRow).value), nil
}

func (m *memdbEngine) list(prefix string, visit func(string) error) error {
	all, err := m.db.Txn(false).Get(memdbTable, "id_prefix", prefix)
	if err != nil {
		return err
	}
	for found := all.Next(); found != nil; found = all.Next() {
		if err := visit(found.(*memdbRow).Key); err != nil {
			return err
		}
	}
	return nil
}

func (m *memdbEngine) scanRange(start string, limit int, visit func(string, []byte) error) error {
	rows, err := m.db.Txn(false).LowerBound(memdbTable, "id", start)
	if err != nil {
		return err
	}
	for range limit {
		row, ok := rows.Next().(*memdbRow)
		if !ok {
			break
		}
		if err := visit(row.Key, bytes.Clone(row.value)); err != nil {
			return err
		}
	}
	return nil
}

func (m *memdbEngine) close() error { return nil }
