package load

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
)

var (
	littleEndian = regexp.MustCompile(`^[^\x00]\x00[^\x00]\x00`)
	bigEndian    = regexp.MustCompile(`^\x00[^\x00]\x00[^\x00]`)
)

// byName returns an encoding, or nil.
func byName(name string) encoding.Encoding {
	e, err := htmlindex.Get(name)
	if err != nil {
		e, _ = ianaindex.IANA.Encoding(name) // has those of DOS
	}
	return e
}

// findEncoding finds the encoding by name, by byte order mark, or by the zeros of UTF-16.
func (f *File) findEncoding() error {
	head, _ := bufio.NewReader(f.input()).Peek(8) // the next read returns the error
	switch {
	case slices.ContainsFunc(binaries, func(magic string) bool { return bytes.HasPrefix(head, []byte(magic)) }):
		return errors.New(isBinary)
	case f.Encoding != "":
		if f.decoder = byName(f.Encoding); f.decoder == nil {
			return fmt.Errorf("unknown encoding %q: it is a name such as windows-1251, latin1, cp850 or shift_jis", f.Encoding)
		}
		if f.decoder == unicode.UTF8 {
			f.decoder = nil
		}
	case bytes.HasPrefix(head, []byte("\xff\xfe")), littleEndian.Match(head):
		f.decoder = unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	case bytes.HasPrefix(head, []byte("\xfe\xff")), bigEndian.Match(head):
		f.decoder = unicode.UTF16(unicode.BigEndian, unicode.UseBOM)
	}
	return nil
}

// otherBytes matches text that is not Windows-1252, with a character for each byte. In the languages of Windows-1252, no
// word has three such letters in a row. A letter with a symbol behind it is more likely one letter of UTF-8, in a file of both
// kinds. A capital letter or a quote behind a small letter is a small one of DOS or an old Mac.
var otherBytes = regexp.MustCompile(`[\x{80}-\x{ff}]{3}|[\x{81}\x{8d}\x{8f}\x{90}\x{9d}]|[\x{c2}-\x{df}][\x{80}-\x{bf}]|` +
	`[a-z](?:[\x{8a}\x{8e}\x{9f}]|[\x{82}\x{84}\x{87}-\x{89}\x{93}\x{94}][a-z])`)

// notUTF8 makes f read Windows-1252, and returns errAgain, if the file can be that.
func (f *File) notUTF8() error {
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
			return errors.New(isBinary)
		case otherBytes.Match(text):
			return otherEncodings(number, text)
		case err == io.EOF:
			f.decoder = charmap.Windows1252
			return errAgain
		case err == nil:
			number++
		}
	}
}

// otherEncodings returns the error for a line that otherBytes matches. It shows what usual encodings make of the line.
func otherEncodings(number int, line []byte) error {
	const around = 8 // characters
	at := utf8.RuneCount(line[:otherBytes.FindIndex(line)[0]])
	raw, _ := charmap.ISO8859_1.NewEncoder().Bytes(bytes.TrimSuffix(line, []byte("\n")))
	raw = raw[min(max(at-around, 0), len(raw)):min(at+around, len(raw))]
	e := lineErrorf(number, "the text is neither UTF-8 nor Windows-1252: save the file as UTF-8, or use --encoding with one of these or another")
	for _, name := range []string{"macintosh", "cp850", "windows-1251", "latin1"} {
		text, _ := byName(name).NewDecoder().Bytes(raw)
		e.Reason += fmt.Sprintf("\n  %s reads %q", name, text)
		e.or("--encoding", name)
	}
	return e
}

// errTooLong means that one value would need more than MaxValue bytes.
var errTooLong = errors.New("too long")

// A text reads a file as UTF-8 with line feeds at the end of lines. It removes byte order marks at the beginning of lines,
// where files were joined, and ends with errTooLong if more is read for one value than mostRead. A call of Read ends with
// its line, so a parser that reads only what it needs is in the last line read.
type text struct {
	file    *File
	input   *bufio.Reader
	pending bytes.Buffer // the rest of the line
	last    rune
	line    int
	left    int64
}

// reader returns the text of an input in UTF-8.
func (f *File) reader(r io.Reader) *text {
	return &text{file: f, input: bufio.NewReaderSize(r, sampleSize), last: '\n', left: mostRead}
}

func (t *text) Read(p []byte) (int, error) {
	if t.left <= 0 {
		return 0, errTooLong
	}
	const mark = '\ufeff'
	for ended := t.pending.Len() > 0; !ended && t.pending.Len() < sampleSize; {
		r, size, err := t.input.ReadRune()
		if err == io.EOF {
			break
		}
		last := t.last
		t.last = r
		begins := last == '\n' || last == '\r'
		switch {
		case err != nil:
			return 0, err
		case r == utf8.RuneError && (size == 1 || t.file.decoder != nil):
			return 0, t.file.notUTF8()
		case r == '\n' && last == '\r':
			continue
		case r == '\n', r == '\r':
			r, ended = '\n', true
		}
		if begins {
			t.line++
		}
		if r != mark || !begins {
			t.pending.WriteRune(r)
		}
	}
	n, err := t.pending.Read(p)
	t.left -= int64(n)
	return n, err
}

// next begins the next value, and returns the line of the last one.
func (t *text) next() int {
	t.left = mostRead
	return max(t.line, 1)
}
