package jsonmerge

import (
	"bytes"
	"slices"
	"strconv"
	"strings"
)

// isEqual reports whether two valid texts, or nil, are the same JSON value. They are nested at a
// depth, and below maxDepth only identical bytes are equal.
func isEqual(a, b []byte, depth int) bool {
	if a == nil || b == nil {
		return isIdentical(a, b)
	}
	a = bytes.Trim(a, whiteSpace)
	b = bytes.Trim(b, whiteSpace)
	switch {
	case bytes.Equal(a, b):
		return true
	case isNumber(a) && isNumber(b):
		return parseNumber(a) == parseNumber(b)
	case a[0] != b[0]:
		return false
	case a[0] == '"':
		return unquote(a) == unquote(b)
	case depth >= maxDepth:
		return false
	case a[0] == '[':
		return areEqualArrays(a, b, depth)
	}
	x, y := parseObject(a), parseObject(b)
	if x == nil || y == nil || len(x.fields) != len(y.fields) {
		return false
	}
	return !slices.ContainsFunc(x.fields, func(f field) bool { return !isEqual(f.value, y.get(f.name), depth+1) })
}

func areEqualArrays(a, b []byte, depth int) bool {
	for {
		var x, y []byte
		x, a = cutElement(a)
		y, b = cutElement(b)
		if !isEqual(x, y, depth+1) {
			return false
		}
		if x == nil {
			return true
		}
	}
}

// isEmpty reports whether a value is one that encoders omit, as Go does with "omitempty".
func isEmpty(value []byte) bool {
	empty := []string{`0`, `""`, `false`, `null`, `[]`, `{}`}
	return slices.ContainsFunc(empty, func(e string) bool { return isEqual(value, []byte(e), 0) })
}

// isAbsent reports whether a field is missing or null.
func isAbsent(value []byte) bool { return value == nil || string(value) == "null" }

// areBlank reports whether one of two values is absent, and the other empty.
func areBlank(a, b []byte) bool { return isAbsent(a) && isEmpty(b) || isAbsent(b) && isEmpty(a) }

func isNumber(text []byte) bool { return text[0] == '-' || '0' <= text[0] && text[0] <= '9' }

// A number is the canonical form of a JSON number. A float64 would confuse large IDs, and a big.Rat
// would take megabytes for 1e999999.
type number struct {
	isNegative bool
	digits     string // without leading and trailing zeros
	exponent   int64  // of the last digit
}

func parseNumber(text []byte) number {
	unsigned, isNegative := strings.CutPrefix(strings.ToLower(string(text)), "-")
	mantissa, power, hasPower := strings.Cut(unsigned, "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	digits := strings.TrimLeft(whole+fraction, "0")
	if digits == "" {
		return number{}
	}
	exponent, err := strconv.ParseInt(power, 10, 32)
	if hasPower && err != nil { // such a number equals only its own text
		return number{digits: string(text)}
	}
	significant := strings.TrimRight(digits, "0")
	exponent += int64(len(digits) - len(significant) - len(fraction))
	return number{isNegative, significant, exponent}
}
