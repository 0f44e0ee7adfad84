package index

import "sync/atomic"

// maxShortKey is the length up to which a record contains its key. A B-tree has copies of such keys,
// because it must not keep an arena alive. A longer key is not worth storing twice. So it stays a
// string of its own, which its record, its versions and the B-tree share, at the price of one object
// for the garbage collector.
const maxShortKey = 128

func isLong(key string) bool { return len(key) > maxShortKey }

// longKeys has the long keys of the records of an arena, which refer to them by number. As in the
// arena, each element is written once, so readers need no lock.
type longKeys struct {
	all     atomic.Pointer[[]string] // is replaced when it is full
	used    int                      // elements of all
	garbage int                      // the bytes of the keys whose records are garbage
}

func (l *longKeys) at(number uint32) string { return (*l.all.Load())[number] }

// add keeps a key, and returns its number.
func (l *longKeys) add(key string) (number uint32) {
	all := l.all.Load()
	if all == nil || l.used == len(*all) {
		grown := make([]string, l.used+l.used/2+1)
		if all != nil {
			copy(grown, *all)
		}
		all = &grown
		l.all.Store(all)
	}
	(*all)[l.used] = key
	l.used++
	return uint32(l.used - 1)
}
