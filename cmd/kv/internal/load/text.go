package load

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"

	"github.com/revkv/kv/cmd/kv/internal/ui"
)

const byteOrderMark = '\ufeff'

// These patterns match the start of UTF-16 without a byte order mark.
var (
	littleEndian = newPattern(`^[^\x00]\x00[^\x00]\x00`)
	bigEndian    = newPattern(`^\x00[^\x00]\x00[^\x00]`)
)

// encodingByName returns an encoding, or nil if the name is unknown.
func encodingByName(name string) encoding.Encoding {
	e, err := htmlindex.Get(name)
	if err != nil {
		e, _ = ianaindex.IANA.Encoding(name) // includes the DOS code pages
	}
	return e
}

// detectEncoding sets the decoder from the option, a byte order mark, or the zero bytes of UTF-16.
func (f *File) detectEncoding() error {
	head, _ := bufio.NewReader(f.input()).Peek(8) // the next read returns the error
	switch {
	case slices.ContainsFunc(binaryMagics, func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }):
		return errBinary
	case f.Encoding != "":
		named := encodingByName(f.Encoding)
		if named == nil {
			return fmt.Errorf("unknown encoding %q: use a name such as windows-1251, latin1, cp850 or shift_jis", f.Encoding)
		}
		if named != unicode.UTF8 {
			f.decoder = named
		}
	case bytes.HasPrefix(head, []byte("\xff\xfe")), littleEndian().Match(head):
		f.decoder = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case bytes.HasPrefix(head, []byte("\xfe\xff")), bigEndian().Match(head):
		f.decoder = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// notWindows1252 matches bytes, decoded as Latin-1, that are unlikely in Windows-1252.
var notWindows1252 = newPattern(`[\x{80}-\x{ff}]{3}` + // three accented letters in a row
	`|[\x{81}\x{8d}\x{8f}\x{90}\x{9d}]` + // unassigned
	`|[\x{c2}-\x{df}][\x{80}-\x{bf}]` + // UTF-8, in a file with mixed encodings
	`|[a-z](?:[\x{8a}\x{8e}\x{9f}]|[\x{82}\x{84}\x{87}-\x{89}\x{93}\x{94}][a-z])`) // a letter of DOS or Mac OS

// handleInvalidText switches to Windows-1252 and returns errRestart if the file is plausible in
// that encoding. Otherwise it returns the error to report.
func (f *File) handleInvalidText() error {
	if f.Encoding != "" {
		return fmt.Errorf("the file is not %s", f.Encoding)
	}
	if f.decoder != nil {
		return errors.New("the file is not valid UTF-16: is it complete?")
	}
	lines := bufio.NewReaderSize(charmap.ISO8859_1.NewDecoder().Reader(f.input()), sampleSize)
	for number := 1; ; {
		text, err := lines.ReadSlice('\n')
		switch {
		case err != nil && err != io.EOF && err != bufio.ErrBufferFull:
			return err
		case bytes.IndexByte(text, 0) >= 0:
			return errBinary
		case notWindows1252().Match(text):
			return unknownEncodingError(number, text)
		case err == io.EOF:
			f.decoder = charmap.Windows1252
			return errRestart
		case err == nil:
			number++
		}
	}
}

// unknownEncodingError shows a line that notWindows1252 matches in several common encodings.
func unknownEncodingError(number int, line []byte) error {
	const context = 8 // characters on each side
	at := utf8.RuneCount(line[:notWindows1252().FindIndex(line)[0]])
	raw, _ := charmap.ISO8859_1.NewEncoder().Bytes(bytes.TrimSuffix(line, []byte("\n")))
	raw = raw[min(max(at-context, 0), len(raw)):min(at+context, len(raw))]
	e := lineErrorf(number, "the text is neither UTF-8 nor Windows-1252: save the file as UTF-8, or name its encoding with --encoding")
	for _, name := range []string{"macintosh", "cp850", "windows-1251", "latin1"} {
		text, _ := encodingByName(name).NewDecoder().Bytes(raw)
		e.Reason += fmt.Sprintf("\n  %s reads %q", name, text)
		e.suggest("--encoding", name)
	}
	return e
}

// errTooLong means that a value or a file exceeds its size limit.
var errTooLong = errors.New("too long")

// A textReader validates UTF-8 and converts line endings to line feeds. It removes a byte order
// mark at the start of any line, because files may have been concatenated.
//
// A call of Read returns at most one line, so a parser that reads on demand is at the current line.
// Read fails with errTooLong once a value has consumed readLimit bytes.
type textReader struct {
	file      *File
	input     *bufio.Reader
	pending   bytes.Buffer // the rest of the current line
	previous  rune
	line      int
	remaining int64 // the bytes that the current value may still consume
	err       error // is returned by all later reads, because json.Decoder.More drops errors

	isExhausted bool // Read has returned io.EOF
}

// readAhead allows for buffered readers in a limit.
const readAhead = 4 * sampleSize

// readLimit is how much may be read for one row or value.
func (f *File) readLimit() int64 { return f.valueLimit() + readAhead }

func (f *File) newTextReader(r io.Reader) *textReader {
	return &textReader{file: f, input: bufio.NewReaderSize(r, sampleSize), previous: '\n', remaining: f.readLimit()}
}

func (t *textReader) Read(p []byte) (int, error) {
	if t.remaining <= 0 {
		return 0, errTooLong
	}
	if t.pending.Len() == 0 && t.err == nil {
		t.err = t.fill()
	}
	if t.err != nil {
		return 0, t.err
	}
	n, err := t.pending.Read(p)
	t.isExhausted = err == io.EOF
	before := t.file.readLimit() - t.remaining
	t.remaining -= int64(n)
	if before/largeValue != (before+int64(n))/largeValue {
		t.file.hasLargeValue = true
		t.file.collectIfTight()
	}
	return n, err
}

// fill buffers the next line, or the next part of a long one.
func (t *textReader) fill() error {
	for t.pending.Len() < sampleSize {
		r, size, err := t.input.ReadRune()
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if r == utf8.RuneError && (size == 1 || t.file.decoder != nil) {
			return t.file.handleInvalidText()
		}
		previous := t.previous
		t.previous = r
		if r == '\n' && previous == '\r' {
			continue
		}
		startsLine := previous == '\n' || previous == '\r'
		if startsLine {
			t.line++
		}
		if r == '\n' || r == '\r' {
			return t.pending.WriteByte('\n')
		}
		if r != byteOrderMark || !startsLine {
			t.pending.WriteRune(r)
		}
		run := t.buffered()
		run = run[:min(len(run), max(sampleSize-t.pending.Len(), 0))]
		run = run[:plainLength(run)]
		t.pending.Write(run)
		_, _ = t.input.Discard(len(run)) // they are buffered
	}
	return nil
}

// buffered returns the input that can be consumed without a read.
func (t *textReader) buffered() []byte {
	data, _ := t.input.Peek(t.input.Buffered()) // it cannot fail
	return data
}

// plainLength returns how many bytes continue a line with characters that are certainly valid.
func plainLength(data []byte) int {
	for n := ui.PrintableASCII(data); n < len(data); n += ui.PrintableASCII(data[n:]) {
		r, size := utf8.DecodeRune(data[n:])
		if r == '\n' || r == '\r' || r == utf8.RuneError {
			return n
		}
		n += size
	}
	return len(data)
}

// takeLine offers the next line to accept without its end, if it is buffered and valid. A byte order
// mark is not removed. It reports whether the line was accepted, and so is consumed.
func (t *textReader) takeLine(accept func(line []byte) bool) bool {
	if t.pending.Len() > 0 || t.previous != '\n' && t.previous != '\r' {
		return false
	}
	data := t.buffered()
	rest := data
	if t.previous == '\r' {
		rest = bytes.TrimPrefix(rest, []byte("\n"))
	}
	n := plainLength(rest)
	isComplete := n < len(rest) && (rest[n] == '\n' || rest[n] == '\r')
	if !isComplete || int64(n) >= t.remaining || !accept(rest[:n]) {
		return false
	}
	t.previous = rune(rest[n])
	t.line++
	_, _ = t.input.Discard(len(data) - len(rest) + n + 1) // they are buffered
	return true
}

// endValue resets the size limit for the next value, and returns the current line.
func (t *textReader) endValue() int {
	t.remaining = t.file.readLimit()
	return max(t.line, 1)
}

// readAll returns the whole text, or errTooLong if it exceeds limit bytes.
func (t *textReader) readAll(limit int) ([]byte, error) {
	content, err := io.ReadAll(io.LimitReader(t, int64(limit)+1))
	if err == nil && len(content) > limit {
		return nil, errTooLong
	}
	return content, err
}
