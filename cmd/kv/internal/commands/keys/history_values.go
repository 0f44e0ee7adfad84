package keys

import (
	"bytes"
	"context"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/mattn/go-runewidth"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/contrast"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// historyValues formats the values of a history, oldest first. A value that does not fit is shown
// as its differences from the previous value of its key.
type historyValues struct {
	// earlier, unless it is nil, returns the value that a key had before its first listed entry, or
	// nil if that is unknown.
	earlier func(kv.Entry) []byte

	previous map[string][]byte // by key
	size     int               // of previous, in bytes
	isFull   bool              // previous lacks a listed key
	hadLong  map[string]bool   // the keys in previous that had a long value
}

// maxRemembered limits the memory of historyValues, in bytes.
const maxRemembered = 16 << 20

// describe returns the value of an entry, or a text for each of its differences.
func (h *historyValues) describe(e kv.Entry, width int) []string {
	if e.Operation != kv.Put {
		return nil
	}
	before, isListed := h.previous[e.Key]
	mayLookAlike := h.isFull || h.hadLong[e.Key]
	fits := contrast.Fits(e.Value, width)
	h.remember(e)
	if !isListed && !fits && h.earlier != nil {
		before = h.earlier(e)
	}
	// The differences from a much shorter value would show less than the value itself.
	isComparable := !fits && len(before) > ui.CellWidth/2
	switch {
	case isComparable && bytes.Equal(before, e.Value):
		return []string{"(same value as before)"}
	case isComparable, isListed && fits && contrast.LookAlike(before, e.Value):
		return contrast.Changes(before, e.Value, width)
	case !fits && mayLookAlike:
		checksum := fmt.Sprintf(" (CRC %08x)", crc32.ChecksumIEEE(e.Value))
		return []string{contrast.Shorten(e.Value, width-len(checksum)) + checksum}
	}
	return []string{contrast.Shorten(e.Value, width)}
}

// remember keeps a copy of the value of an entry, or forgets its key if memory is exhausted.
func (h *historyValues) remember(e kv.Entry) {
	const keyOverhead = 128 // bytes in the maps
	if h.previous == nil {
		h.previous = map[string][]byte{}
		h.hadLong = map[string]bool{}
	}
	if old, ok := h.previous[e.Key]; ok {
		h.size -= keyOverhead + len(e.Key) + len(old)
	}
	size := keyOverhead + len(e.Key) + len(e.Value)
	if h.size > 0 && h.size+size > maxRemembered {
		delete(h.previous, e.Key)
		delete(h.hadLong, e.Key)
		h.isFull = true
		return
	}
	key := strings.Clone(e.Key) // the scan of a repository reuses its buffers
	h.previous[key] = bytes.Clone(e.Value)
	h.size += size
	if !contrast.Fits(e.Value, ui.CellWidth) {
		h.hadLong[key] = true
	}
}

// indent has the width of the column Revision.
const indent = "          "

// printLine prints the columns of an entry in a listing, followed by its key and value.
func (h *historyValues) printLine(screen *ui.Screen, columns string, e kv.Entry) {
	text := e.Key
	if e.Operation == kv.Put {
		text += ": "
	}
	width := screen.Width - len(columns) - len(text)
	if screen.OutTerminal && width < ui.CellWidth {
		width += len(columns) - len(indent)
	}
	text += strings.Join(h.describe(e, width), ", ")
	printColumns(screen, columns, contrast.OneLine(text))
}

// printColumns prints a text after some columns, or below them if the terminal is too narrow.
func printColumns(screen *ui.Screen, columns, text string) {
	if screen.OutTerminal && len(columns)+runewidth.StringWidth(text) > screen.Width {
		screen.Printf("%s\n%s%s\n", strings.TrimRight(columns, " "), indent, screen.Wrap(ui.Printable(text), len(indent)))
		return
	}
	screen.Printf("%s%s\n", columns, text)
}

// earlierValues returns a function for historyValues.earlier. After an error the value is unknown.
func earlierValues(ctx context.Context, b backend.Bucket) func(kv.Entry) []byte {
	const maxServerLookups = 20 // each takes several round trips
	lookups := 0
	return func(e kv.Entry) []byte {
		if local, ok := b.(backend.Local); ok {
			before, _ := local.GetAt(ctx, e.Key, e.Revision-1)
			return before.Value
		}
		if lookups == maxServerLookups {
			return nil
		}
		lookups++
		history, _ := b.History(ctx, e.Key)
		return valueBefore(history, e)
	}
}

// valueBefore returns the value that precedes an entry in the history of its key, or nil.
func valueBefore(history []kv.Entry, e kv.Entry) []byte {
	for _, before := range slices.Backward(history) {
		if before.Revision < e.Revision {
			return before.Value
		}
	}
	return nil
}
