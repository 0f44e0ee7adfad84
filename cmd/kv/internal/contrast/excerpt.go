package contrast

import (
	"bytes"
	"cmp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// This file shortens text. It counts characters, and leaves it to tables to wrap wide ones.

const (
	ellipsis   = "..."
	minExcerpt = 28 // characters
)

// Fits reports whether Shorten returns the whole value.
func Fits(value []byte, width int) bool {
	width = max(width, ui.CellWidth)
	return len(value) <= width*utf8.UTFMax && utf8.RuneCountInString(ui.Value(value)) <= width
}

// Shorten is [ui.Cell], but uses a larger width if there is one.
func Shorten(value []byte, width int) string {
	if width <= ui.CellWidth {
		return ui.Cell(value)
	}
	return elide(ui.Value(value), width)
}

// OneLine escapes the newlines of a text.
func OneLine(text string) string { return strings.ReplaceAll(text, "\n", `\n`) }

// LookAlike reports whether two values differ only in ways that a terminal may hide, such as white
// space, or a control character and its escape.
func LookAlike(a, b []byte) bool {
	at := CommonPrefix(a, b)
	if beginsVisibly(a[at:]) && beginsVisibly(b[at:]) { // most values of a long history
		return false
	}
	return !bytes.Equal(a, b) && visible(ui.Value(a)) == visible(ui.Value(b))
}

// beginsVisibly reports whether a text begins with an ASCII character that is neither blank nor
// the start of an escape.
func beginsVisibly(text []byte) bool {
	return len(text) > 0 && text[0] > ' ' && text[0] <= '~' && text[0] != '\\'
}

func visible(text string) string {
	text = strings.ReplaceAll(ui.Printable(norm.NFC.String(text)), `\n`, "")
	return strings.Map(func(r rune) rune {
		if r == ' ' || !unicode.IsPrint(r) {
			return -1
		}
		return r
	}, text)
}

// textExcerpts returns two texts from their first to their last difference, with some context.
func textExcerpts(a, b []byte, width int) (from, to string) {
	width = max(width, minExcerpt)
	from, to = string(a), string(b)
	if head(from, width) != from || head(to, width) != to {
		prefix, suffix := commonEnds(a, b)
		room := max(width/2, width-len(prefix)-len(suffix))
		from = elide(from[len(prefix):len(from)-len(suffix)], room)
		to = elide(to[len(prefix):len(to)-len(suffix)], room)
		spare := width - max(utf8.RuneCountInString(from), utf8.RuneCountInString(to))
		prefix, suffix = shortenContext(prefix, suffix, spare)
		from = prefix + from + suffix
		to = prefix + to + suffix
	}
	if visible(from) == visible(to) {
		return strconv.QuoteToASCII(from), strconv.QuoteToASCII(to)
	}
	return orEmpty(OneLine(from)), orEmpty(OneLine(to))
}

func orEmpty(text string) string { return cmp.Or(text, "(empty)") }

// commonEnds returns the whole characters with which both texts begin and end. They do not overlap.
func commonEnds(a, b []byte) (prefix, suffix string) {
	begin := CommonPrefix(a, b)
	for 0 < begin && begin < len(a) && !utf8.RuneStart(a[begin]) {
		begin--
	}
	n := 0
	for begin+n < min(len(a), len(b)) && a[len(a)-1-n] == b[len(b)-1-n] {
		n++
	}
	for n > 0 && !utf8.RuneStart(a[len(a)-n]) {
		n--
	}
	return string(a[:begin]), string(a[len(a)-n:])
}

// shortenContext fits the text around a difference into a width. It prefers the prefix, which
// usually names what differs.
func shortenContext(prefix, suffix string, width int) (string, string) {
	const suffixShare = 3 // a third
	prefixWidth := width - utf8.RuneCountInString(head(suffix, width/suffixShare))
	if tail(prefix, prefixWidth) != prefix {
		prefix = ellipsis + tail(prefix, prefixWidth-len(ellipsis))
	}
	suffixWidth := width - utf8.RuneCountInString(prefix)
	if head(suffix, suffixWidth) != suffix {
		suffix = head(suffix, suffixWidth-len(ellipsis)) + ellipsis
	}
	return prefix, suffix
}

// elide omits the middle of a text that exceeds a width.
func elide(text string, width int) string {
	if head(text, width) == text {
		return text
	}
	end := (width - len(ellipsis)) / 2
	return head(text, end) + ellipsis + tail(text, end)
}

// head returns the first n characters of a text.
func head(text string, n int) string {
	if len(text) <= n {
		return text
	}
	runes := []rune(text[:min(len(text), n*utf8.UTFMax)])
	return string(runes[:min(len(runes), n)])
}

// tail returns the last n characters of a text.
func tail(text string, n int) string {
	if len(text) <= n {
		return text
	}
	runes := []rune(text[max(len(text)-n*utf8.UTFMax, 0):])
	return string(runes[max(len(runes)-n, 0):])
}
