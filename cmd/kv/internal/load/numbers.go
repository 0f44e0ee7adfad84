package load

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// Tools such as jq and JavaScript hold numbers as doubles. They write 1.10 as 1.1 and round 64-bit
// IDs, also in the parts of a file that they do not edit.

var fragileNumber = regexp.MustCompile(`[0-9][.eE]|[0-9]{16}|-0`)

// HasFragileNumbers reports whether a value may be JSON with a number that a tool rewrites.
func HasFragileNumbers(value []byte) bool { return fragileNumber.Match(value) && json.Valid(value) }

// A numberSlot identifies the numbers of a document that a tool cannot tell apart. Its path has no
// indexes, because an edit can move the elements of an array.
type numberSlot struct {
	path  string
	value float64
}

// RestoreNumbers returns an edited JSON value with the original text of the numbers that a tool has
// rewritten. It fails if a rounded number could stand for several of the original.
func RestoreNumbers(edited, original []byte) ([]byte, error) {
	before, after := numbersOf(original), numbersOf(edited)
	seen := map[numberSlot]int{}
	var ambiguous string
	restored := ui.Compact(replaceNumbers(ui.Parse(edited), "", func(slot numberSlot, text string) string {
		old := before[slot]
		if old == nil {
			return text
		}
		candidate := old.texts[0]
		if len(old.texts) == len(after[slot].texts) {
			candidate = old.texts[seen[slot]]
			seen[slot]++
		} else if old.has[text] {
			return text
		}
		if !isRewritten(candidate, text) {
			return text
		}
		if old.differ {
			ambiguous = text
		}
		return candidate
	}))
	if ambiguous != "" && !bytes.Equal(restored, original) {
		return nil, fmt.Errorf("a tool has rounded several different numbers to %s: edit this value with one that preserves numbers", ambiguous)
	}
	return restored, nil
}

// slotNumbers are the numbers of a slot.
type slotNumbers struct {
	texts  []string // in document order
	has    map[string]bool
	differ bool // in value, and not only in spelling
}

func numbersOf(value []byte) map[numberSlot]*slotNumbers {
	slots := map[numberSlot]*slotNumbers{}
	replaceNumbers(ui.Parse(value), "", func(slot numberSlot, text string) string {
		s := slots[slot]
		if s == nil {
			s = &slotNumbers{has: map[string]bool{}}
			slots[slot] = s
		}
		s.texts = append(s.texts, text)
		s.has[text] = true
		s.differ = s.differ || significantDigits(text) != significantDigits(s.texts[0])
		return text
	})
	return slots
}

// replaceNumbers replaces each number of a parsed document in place, and returns the document.
func replaceNumbers(document any, path string, replace func(numberSlot, string) string) any {
	switch v := document.(type) {
	case json.Number:
		return json.Number(replace(numberSlot{path, doubleOf(string(v))}, string(v)))
	case []any:
		for i := range v {
			v[i] = replaceNumbers(v[i], path, replace)
		}
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			v[name] = replaceNumbers(v[name], path+strconv.Quote(name), replace)
		}
	}
	return document
}

// isRewritten reports whether a tool may have written text for another number of the same double.
func isRewritten(original, text string) bool {
	// Tools add no zeros to a fraction, except that Python ends a whole float with ".0".
	isPadded := strings.Contains(text, ".") && strings.HasSuffix(text, "0") && !strings.ContainsAny(text, "eE")
	isWholeFloat := strings.HasSuffix(text, ".0") && strings.ContainsAny(original, ".eE")
	if text == original || isPadded && !isWholeFloat {
		return false
	}
	const shortest, seventeenDigits = -1, 16
	double := doubleOf(original)
	forms := []string{original, strconv.FormatFloat(double, 'e', shortest, 64), strconv.FormatFloat(double, 'e', seventeenDigits, 64)}
	return slices.ContainsFunc(forms, func(form string) bool { return significantDigits(form) == significantDigits(text) })
}

// doubleOf returns the finite double that is nearest to a number of JSON.
func doubleOf(text string) float64 {
	double, _ := strconv.ParseFloat(text, 64) // infinite if it is out of range
	return max(min(double, math.MaxFloat64), -math.MaxFloat64)
}

func significantDigits(number string) string {
	mantissa, _, _ := strings.Cut(strings.ToLower(number), "e")
	return strings.Trim(strings.Replace(mantissa, ".", "", 1), "-0")
}
