package bench

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/tidwall/buntdb"
)

// buntEngine has the default options, except for the sync policy. BuntDB keeps keys and values in memory, appends
// writes to a file, and shrinks files of more than 32 MB.
//
// Values are strings. The conversions from and to bytes are the copies that every engine makes.
type buntEngine struct {
	db        *buntdb.DB
	simulates bool // put waits with the write lock held, as for a real fsync
}

func openBuntDB(o options) (engine, error) {
	path := ":memory:"
	if !o.inMemory() {
		path = filepath.Join(o.dir, "bunt.db")
	}
	db, err := buntdb.Open(path)
	if err != nil {
		return nil, err
	}
	var config buntdb.Config
	if err := db.ReadConfig(&config); err != nil {
		return nil, err
	}
	config.SyncPolicy = buntdb.Never
	if o.sync == syncAlways {
		config.SyncPolicy = buntdb.Always
	}
	return &buntEngine{db, o.sync == syncSimulated}, db.SetConfig(config)
}

func (b *buntEngine) put(key string, value []byte) error {
	v := string(value)
	return b.db.Update(func(tx *buntdb.Tx) error {
		_, _, err := tx.Set(key, v, nil)
		if err == nil && b.simulates {
			return simulateFsync()
		}
		return err
	})
}

func (b *buntEngine) create(key string, value []byte) error {
	v := string(value)
	return b.db.Update(func(tx *buntdb.Tx) error {
		_, err := tx.Get(key)
		if err == nil {
			return errKeyExists
		}
		if !errors.Is(err, buntdb.ErrNotFound) {
			return err
		}
		_, _, err = tx.Set(key, v, nil)
		return err
	})
}

func (b *buntEngine) get(key string) (value []byte, err error) {
	err = b.db.View(func(tx *buntdb.Tx) error {
		v, err := tx.Get(key)
		value = []byte(v)
		return err
	})
	if errors.Is(err, buntdb.ErrNotFound) {
		return nil, errNotFound
	}
	return value, err
}

func (b *buntEngine) list(prefix string, visit func(string) error) error {
	return b.db.View(func(tx *buntdb.Tx) (err error) {
		each := func(key, _ string) bool {
			if !strings.HasPrefix(key, prefix) {
				return false
			}
			err = visit(key)
			return err == nil
		}
		return errors.Join(tx.AscendGreaterOrEqual("", prefix, each), err)
	})
}

func (b *buntEngine) scan(visit func(string, []byte) error) error {
	return b.db.View(func(tx *buntdb.Tx) (err error) {
		return errors.Join(tx.Ascend("", func(key, value string) bool {
			err = visit(key, []byte(value))
			return err == nil
		}), err)
	})
}

func (b *buntEngine) scanRange(start string, limit int, visit func(string, []byte) error) error {
	return b.db.View(func(tx *buntdb.Tx) error {
		var visitErr error
		err := tx.AscendGreaterOrEqual("", start, func(key, value string) bool {
			visitErr = visit(key, []byte(value))
			limit--
			return visitErr == nil && limit > 0
		})
		return errors.Join(err, visitErr)
	})
}

func (b *buntEngine) delete(key string) error {
	return b.db.Update(func(tx *buntdb.Tx) error {
		_, err := tx.Delete(key)
		return err
	})
}

func (b *buntEngine) close() error { return b.db.Close() }
