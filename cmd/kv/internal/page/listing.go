package page

import (
	"errors"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv"
)

// A listing has the levels of a tree that are open, or a single one with the keys that a search has found.
type listing struct {
	Levels   map[string]level `json:"levels"`
	Time     time.Time        `json:"time,omitzero"` // of an earlier revision
	Complete bool             `json:"complete"`      // false if the bucket has lost keys of that time
}

// A level is the beginning of a listing.
type level struct {
	Rows []row `json:"rows"`
	More bool  `json:"more"` // there are others
}

// A row is a key, or a folder: all keys that begin with the same tokens.
type row struct {
	Name     string    `json:"name"` // without the prefix of its level; that of a folder ends in a dot
	Key      string    `json:"key"`  // with it
	Revision uint64    `json:"revision,omitempty"`
	Created  time.Time `json:"created,omitzero"`
	Size     int       `json:"size"`
	Value    string    `json:"value,omitempty"` // the beginning of a short one
	Keys     int       `json:"keys,omitempty"`  // of a folder, as far as browse counts
}

// pastKeys sorts behind all keys, or as a suffix behind those of a folder.
const pastKeys = "\xff"

// keys lists keys: the levels "open" with "limit" rows each, or those that "search" finds. With "at" it lists
// those of an earlier revision.
func (s *Server) keys(r *request) (_ any, err error) {
	result := listing{Levels: map[string]level{}, Complete: true}
	if r.at > 0 {
		for _, err := range r.bucket.EntriesAt(r.Context(), ">", r.at, kv.After(pastKeys), kv.AnyKey()) {
			result.Complete = !errors.Is(err, kv.ErrHistoryTrimmed)
		}
		if then, _ := r.newestRevisions(1); len(then) > 0 { // the listing has the same errors
			result.Time = then[0].Created
		}
	}
	if text := strings.TrimSpace(r.Get("search")); text != "" {
		result.Levels[""], err = r.level("", text, r.Get("limit"), r.search(text))
		return result, err
	}
	limits := r.Values["limit"]
	for i, prefix := range r.Values["open"] {
		if prefix != "" && !strings.HasSuffix(prefix, ".") || i >= len(limits) {
			return nil, requestErrorf("not a folder: %q", prefix)
		}
		if result.Levels[prefix], err = r.level(prefix, "", limits[i], r.browse(prefix)); err != nil {
			return nil, err
		}
	}
	return result, nil
}

// entries yields the keys with a value, at the revision "at" unless that is 0. Those that the bucket has lost are left out.
func (r *request) entries(opts ...kv.ListOption) iter.Seq2[kv.Entry, error] {
	if opts = append(opts, kv.AnyKey()); r.at == 0 {
		return r.bucket.Entries(r.Context(), ">", opts...)
	}
	return func(yield func(kv.Entry, error) bool) {
		for e, err := range r.bucket.EntriesAt(r.Context(), ">", r.at, opts...) {
			if errors.Is(err, kv.ErrHistoryTrimmed) || !yield(e, err) {
				return
			}
		}
	}
}

// level returns the first rows behind a prefix. Short values begin shortly before a text that was searched.
func (r *request) level(prefix, searched, wanted string, rows iter.Seq2[row, error]) (level, error) {
	const longest, previews = 1024, 500   // bytes of a value that is read, and how many are
	const usualRows, rowLimit = 200, 5000 // of a level without a limit, and at most
	limit, _ := strconv.Atoi(wanted)
	if limit <= 0 {
		limit = usualRows
	}
	l := level{Rows: []row{}}
	for next, err := range rows {
		if l.More = len(l.Rows) == min(limit, rowLimit); l.More || err != nil {
			return l, err
		}
		if next.Name = next.Key[len(prefix):]; next.Keys == 0 && next.Size <= longest && len(l.Rows) < previews {
			if e, err := r.bucket.GetRevision(r.Context(), next.Key, next.Revision); err == nil && isText(e.Value) { // else it has just changed
				next.Value = excerpt(e.Value, searched)
			}
		}
		l.Rows = append(l.Rows, next)
	}
	return l, nil
}

func rowOf(e kv.Entry) row {
	return row{Key: e.Key, Revision: e.Revision, Created: e.Created, Size: e.Size}
}

// browse yields the keys and folders behind a prefix, which is empty or ends in a dot. A folder with a single
// key is shown as that key. It takes one seek for each folder, however many keys that has.
func (r *request) browse(prefix string) iter.Seq2[row, error] {
	const countLimit = 1000 // how many keys of a folder are counted
	return func(yield func(row, error) bool) {
		for after, seek := "", true; seek; {
			seek = false
			for e, err := range r.entries(kv.Prefix(prefix), kv.After(after), kv.MetaOnly()) {
				next := rowOf(e)
				if token, _, inFolder := strings.Cut(strings.TrimPrefix(e.Key, prefix), "."); inFolder {
					folder := row{Key: prefix + token + "."}
					for _, err = range r.entries(kv.Prefix(folder.Key), kv.Limit(countLimit), kv.MetaOnly()) {
						folder.Keys++
					}
					if folder.Keys > 1 {
						next, after, seek = folder, folder.Key+pastKeys, true
					}
				}
				if !yield(next, err) {
					return
				}
				if seek {
					break
				}
			}
		}
	}
}
