package loading

import (
	"maps"
	"slices"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/internal/outer/onserver"
)

// This file decides which headers an editLoader writes. The line of an export has the headers of an
// earlier write, such as its job. With a new value they would credit the edit to that job, and a
// rollback of the job would undo it.

// A lineOrigin describes a line before it was edited.
type lineOrigin struct {
	sameValue bool
	headers   map[string][]string
}

func originIn(exported kv.Entry, p load.Pair) lineOrigin {
	if p.Value == nil || exported.Operation != kv.Put {
		return lineOrigin{p.Value == nil && exported.Operation != kv.Put, exported.Headers}
	}
	return lineOrigin{p.IsStoredAs(exported.Value), exported.Headers}
}

// split divides the headers of the edited line. A new value keeps only the edited ones, and those that
// describe its content.
func (o lineOrigin) split(headers map[string][]string) (kept map[string][]string, dropped []string) {
	if o.sameValue {
		return headers, nil
	}
	kept = maps.Clone(headers)
	for name, values := range headers {
		if !backend.IsInherited(name) && slices.Equal(values, o.headers[name]) {
			delete(kept, name)
			dropped = append(dropped, name)
		}
	}
	return kept, dropped
}

// setHeaders completes the write of an edit, whose key has not changed since the export.
func (e *editLoader) setHeaders(ed *edit) error {
	if ed.write.Method == backend.Delete && (ed.Value != nil || ed.Revision == nil) { // the line is no marker
		ed.write.Headers = e.env.Stamp.Given
		return nil
	}
	exported, headers := ed.current, ed.current.Headers
	if r := ed.Revision; r != nil {
		headers = r.Headers
		if r.Number != ed.current.Revision { // the later lines of the key were removed
			earlier, isKept, err := e.exportedRevision(ed.Pair)
			if err != nil {
				return err
			}
			if isKept {
				exported = earlier
			}
		}
	} else if exported.Operation != kv.Put {
		headers = nil
	}
	origin := originIn(exported, ed.Pair)
	headers, ed.dropped = origin.split(headers)
	isCopied := exported.Revision == 0 && ed.Revision != nil && ed.Revision.Number > 0 // from the line of another key
	if origin.sameValue || isCopied {
		ed.write.Headers = e.env.Stamp.Copy(headers)
	} else {
		ed.write.Headers = e.env.Stamp.Over(headers)
	}
	return nil
}

// exportedRevision returns the revision that a line names, if the bucket keeps it.
func (e *editLoader) exportedRevision(p load.Pair) (_ kv.Entry, isKept bool, _ error) {
	if p.Revision.Number == 0 {
		return kv.Entry{}, false, nil
	}
	history, err := e.bucket.History(e.env.Ctx, p.Key)
	if err != nil && !failure.IsAny(err, kv.ErrKeyNotFound, kv.ErrInvalidKey) {
		return kv.Entry{}, false, err
	}
	at := slices.IndexFunc(history, func(old kv.Entry) bool { return old.Revision == p.Revision.Number })
	if at < 0 {
		return kv.Entry{}, false, nil
	}
	return history[at], true, nil
}

// isWritten reports whether an earlier load has written a line, and has given it other headers:
// fewer, those of --header, or those of a program that shares the directory.
func (e *editLoader) isWritten(ed *edit) (bool, error) {
	if ed.Revision == nil {
		return false, nil
	}
	line := ed.Pair
	line.Revision = new(*ed.Revision)
	line.Revision.Headers = ed.current.Headers
	if !matches(line, ed.current, e.config) {
		return false, nil
	}
	isStored := func(headers map[string][]string) bool {
		return onserver.SameHeaders(e.env.Stamp.Over(headers), ed.current.Headers)
	}
	if isStored(ed.Revision.Headers) {
		return true, nil
	}
	origin, err := e.originOfChanged(ed)
	if err != nil {
		return false, err
	}
	if kept, dropped := origin.split(ed.Revision.Headers); isStored(kept) {
		ed.dropped = dropped
		return true, nil
	}
	return e.isShared && onserver.SameHeaders(origin.headers, ed.Revision.Headers), nil
}

// originOfChanged returns the origin of a line whose key has changed since the export. If neither the
// bucket nor the original has it, the headers that the key lacks count as unedited.
func (e *editLoader) originOfChanged(ed *edit) (lineOrigin, error) {
	exported, isKept, err := e.exportedRevision(ed.Pair)
	if isKept || err != nil {
		return originIn(exported, ed.Pair), err
	}
	if key := hashKey(ed.Key); e.original != nil && !e.original.last[key].onlyValue {
		line, original := summarize(ed.Pair), e.original.last[key]
		origin := lineOrigin{sameValue: line.value == original.value, headers: ed.Revision.Headers}
		if line.headers != original.headers {
			origin.headers = e.originalHeaders[key]
		}
		return origin, nil
	}
	lacking := maps.Clone(ed.Revision.Headers)
	maps.DeleteFunc(lacking, func(name string, _ []string) bool { return ed.current.Headers[name] != nil })
	return lineOrigin{headers: lacking}, nil
}

// recordOriginalHeaders keeps the headers of the newest indexed line of the original, if the edited
// file has others for its key.
func (e *editLoader) recordOriginalHeaders(p load.Pair) {
	key := hashKey(p.Key)
	edited, isListed := e.edited.last[key]
	if isListed && !edited.onlyValue && p.Revision != nil && edited.headers != e.original.last[key].headers {
		e.originalHeaders[key] = p.Revision.Headers
	} else {
		delete(e.originalHeaders, key)
	}
}

// recordDropped notes the headers that an edit has dropped, unless --header replaces them.
func (e *editLoader) recordDropped(names []string) {
	for _, name := range names {
		if !e.env.Stamp.Replaces(name) && !onserver.IsReserved(name) {
			e.droppedHeaders[name] = true
		}
	}
}
