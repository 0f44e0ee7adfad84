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
	maxChange  = 80 // characters; it covers times, UUIDs and hashes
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

// textExcerpts returns two texts from their first to their last difference, with some context. It
// exceeds the width rather than cut a change of up to maxChange characters.
func textExcerpts(a, b []byte, width int) (e excerpt) {
	width = max(width, minExcerpt)
	e.from, e.to = string(a), string(b)
	if !hasAtMost(e.from, width) || !hasAtMost(e.to, width) {
		begin, end := commonEnds(a, b)
		prefix, suffix := e.from[:begin], e.from[len(a)-end:]
		from, to := e.from[begin:len(a)-end], e.to[begin:len(b)-end]
		room := max(width/2, width-len(prefix)-len(suffix))
		e.isWide = !hasAtMost(from, room) || !hasAtMost(to, room)
		e.isCut = e.isWide && (!hasAtMost(from, maxChange) || !hasAtMost(to, maxChange))
		if e.isCut {
			from, to = elide(from, room), elide(to, room)
		}
		spare := width - min(room, max(utf8.RuneCountInString(from), utf8.RuneCountInString(to)))
		prefix, suffix = shortenContext(prefix, suffix, spare)
		e.from = prefix + from + suffix
		e.to = prefix + to + suffix
	}
	at := CommonPrefix(a, b)
	isVisible := !e.isCut && beginsVisibly(a[at:]) && beginsVisibly(b[at:])
	if !isVisible && visible(e.from) == visible(e.to) {
		e.from, e.to = strconv.QuoteToASCII(e.from), strconv.QuoteToASCII(e.to)
	}
	e.from, e.to = orEmpty(OneLine(e.from)), orEmpty(OneLine(e.to))
	return e
}

func orEmpty(text string) string { return cmp.Or(text, "(empty)") }

// commonEnds returns the lengths of the whole characters with which both texts begin and end. They
// do not overlap.
func commonEnds(a, b []byte) (prefix, suffix int) {
	prefix = equalRunes(a, b)
	suffix = CommonSuffix(a[prefix:], b[prefix:])
	for suffix > 0 && !utf8.RuneStart(a[len(a)-suffix]) {
		suffix--
	}
	return prefix, suffix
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
	if hasAtMost(text, width) {
		return text
	}
	end := (width - len(ellipsis)) / 2
	return head(text, end) + ellipsis + tail(text, end)
}

func hasAtMost(text string, characters int) bool { return len(head(text, characters)) == len(text) }

// head returns the first n characters of a text.
func head(text string, n int) string {
	if len(text) <= n {
		return text
	}
	for at := range text {
		if n == 0 {
			return text[:at]
		}
		n--
	}
	return text
}

// tail returns the last n characters of a text.
func tail(text string, n int) string {
	at := len(text)
	for ; n > 0 && at > 0; n-- {
		_, size := utf8.DecodeLastRuneInString(text[:at])
		at -= size
	}
	return text[at:]
}
