package loading

import (
	"bytes"

	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// hasFragileEdit reports whether a line of the original has numbers that a tool may have rewritten.
func (e *editLoader) hasFragileEdit(original load.Pair) bool {
	isJSON := e.file.Format == load.JSON || e.file.Format == load.JSONL
	if !isJSON || !e.edited.differs(original) {
		return false
	}
	if !e.edited.last[hashKey(original.Key)].hasOddNumber && load.HasOnlyPlainNumbers(original.Value) {
		return false // which saves two passes over the files (BenchmarkLoadOfBulkEdits)
	}
	return load.HasFragileNumbers(original.Value)
}

// findRewrittenNumbers sets e.restored: a number that a tool has only rewritten is no edit.
func (e *editLoader) findRewrittenNumbers() error {
	if !e.mayBeRewritten {
		return nil
	}
	originals := newStash(e.env)
	err := e.original.eachLast(func(p load.Pair) error {
		if e.hasFragileEdit(p) {
			originals.put(p.Key, p.Value)
		}
		return nil
	})
	if err != nil || len(originals.values) == 0 {
		return input.NamingChange(e.originalName, err)
	}
	err = e.edited.eachLast(func(p load.Pair) error {
		original, err := originals.get(p.Key)
		if err != nil || original == nil || !p.IsJSON {
			return err
		}
		value, err := load.RestoreNumbers(p.Value, original)
		if err != nil {
			return input.InFile(e.name, &load.LineError{Line: p.Line, Reason: ui.Quoted(p.Key) + ": " + err.Error()})
		}
		if bytes.Equal(value, p.Value) {
			return nil
		}
		e.keptNumbers.add(p.Key)
		e.restored.put(p.Key, value)
		return nil
	})
	return input.NamingChange(e.name, err)
}
