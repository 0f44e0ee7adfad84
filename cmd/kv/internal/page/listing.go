package page

import (
	"errors"
	"iter"
	"strconv"
	"strings"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/contrast"
)

// A listing holds the expanded levels of the key tree, or one level with the results of a search.
type listing struct {
	Levels   map[string]level `json:"levels"`
	Time     time.Time        `json:"time,omitzero"` // of an earlier revision, unless it is trimmed
	Complete bool             `json:"complete"`      // false if revisions of that time are trimmed
	// TimeSelects is the revision that Time selects. It differs from the listed revision if that
	// shares its time with a later one, as the revisions of one commit do.
	TimeSelects uint64 `json:"time_selects,omitempty"`

	Removals removals `json:"removals"`
}

// A level holds the first rows of one folder.
type level struct {
	Rows []row `json:"rows"`
	More bool  `json:"more"` // more rows follow
}

// A row is a key, or a folder: all keys that begin with the same tokens.
type row struct {
	Name     string    `json:"name"` // without the prefix of its level; that of a folder ends in a dot
	Key      string    `json:"key"`  // with the prefix
	Revision uint64    `json:"revision,omitempty"`
	Created  time.Time `json:"created,omitzero"`
	Size     int       `json:"size"`
	Value    string    `json:"value,omitempty"` // a preview, for short values
	Keys     int       `json:"keys,omitempty"`  // of a folder, up to maxCounted
}

// afterAllKeys sorts after every key, and as a suffix after every key of a folder.
const afterAllKeys = "\xff"

// keys lists keys: the levels "open" with "limit" rows each, or those that "search" finds. With "at" it lists
// those of an earlier revision.
func (s *Server) keys(r *request) (_ any, err error) {
	result := listing{Levels: map[string]level{}, Complete: true}
	if result.Removals, err = r.removals(); err != nil {
		return nil, err
	}
	if r.at > 0 {
		// An empty listing still reports trimmed history.
		for _, err := range r.bucket.EntriesAt(r.Context(), ">", r.at, kv.After(afterAllKeys), kv.AnyKey()) {
			result.Complete = !errors.Is(err, kv.ErrHistoryTrimmed)
		}
		then, _ := r.newestRevisions(r.at, 1) // the listing below reports errors
		if len(then) > 0 && then[0].Revision == r.at {
			result.Time = then[0].Created
			result.TimeSelects, _ = r.revisionAt(result.Time)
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
		result.Levels[prefix], err = r.level(prefix, "", limits[i], r.browse(prefix))
		if err != nil {
			return nil, err
		}
	}
	return result, nil
}

// entries yields the keys with a value, at the revision "at" unless that is 0. It omits keys whose
// state at that revision is trimmed.
func (r *request) entries(opts ...kv.ListOption) iter.Seq2[kv.Entry, error] {
	opts = append(opts, kv.AnyKey())
	if r.at == 0 {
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

const (
	defaultRows    = 200  // of a level
	maxRows        = 5000 // of a level
	maxPreviews    = 500  // rows of a level that show their value
	maxPreviewSize = 1024 // bytes of a value that is read for its row
	maxCounted     = 1000 // keys of a folder
)

// rowLimit returns the number of rows that the parameter "limit" asks for.
func rowLimit(text string) int {
	limit, _ := strconv.Atoi(text)
	if limit <= 0 {
		return defaultRows
	}
	return min(limit, maxRows)
}

// level returns the first rows under a prefix. The preview of a value starts near the search term.
func (r *request) level(prefix, term, limitText string, rows iter.Seq2[row, error]) (level, error) {
	limit := rowLimit(limitText)
	l := level{Rows: []row{}}
	for next, err := range rows {
		if err != nil {
			return l, err
		}
		if len(l.Rows) == limit {
			l.More = true
			break
		}
		next.Name = next.Key[len(prefix):]
		if next.Keys == 0 && next.Size <= maxPreviewSize && len(l.Rows) < maxPreviews {
			e, err := r.bucket.GetRevision(r.Context(), next.Key, next.Revision)
			if err == nil && contrast.IsText(e.Value) { // an error means that the key has just changed
				next.Value = excerpt(e.Value, term)
			}
		}
		l.Rows = append(l.Rows, next)
	}
	return l, nil
}

func rowOf(e kv.Entry) row {
	return row{Key: e.Key, Revision: e.Revision, Created: e.Created, Size: e.Size}
}

// browse yields the keys and folders under a prefix, which is empty or ends in a dot. It skips each
// folder with one seek, however many keys the folder contains.
func (r *request) browse(prefix string) iter.Seq2[row, error] {
	return func(yield func(row, error) bool) {
		after := ""
	seek:
		for {
			for e, err := range r.entries(kv.Prefix(prefix), kv.After(after), kv.MetaOnly()) {
				if err != nil {
					yield(row{}, err)
					return
				}
				next, err := r.rowOrFolder(prefix, e)
				if !yield(next, err) {
					return
				}
				if next.Keys > 0 {
					after = next.Key + afterAllKeys
					continue seek
				}
			}
			return
		}
	}
}

// rowOrFolder returns the folder under prefix that contains e. If there is none, or e is its only
// key, it returns the row of e.
func (r *request) rowOrFolder(prefix string, e kv.Entry) (row, error) {
	token, _, inFolder := strings.Cut(strings.TrimPrefix(e.Key, prefix), ".")
	if !inFolder {
		return rowOf(e), nil
	}
	folder := row{Key: prefix + token + "."}
	for _, err := range r.entries(kv.Prefix(folder.Key), kv.Limit(maxCounted), kv.MetaOnly()) {
		if err != nil {
			return row{}, err
		}
		folder.Keys++
	}
	if folder.Keys > 1 {
		return folder, nil
	}
	return rowOf(e), nil
}
