// Package ui writes text, tables and JSON, and asks questions.
//
// Keys, values and names can come from a corrupt or hostile directory, so everything that the
// package writes passes through [Printable] and cannot control a terminal. Only Screen.Out takes
// raw bytes.
package ui

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/schollz/progressbar/v3"
	"golang.org/x/term"
	"golang.org/x/text/runes"
	"golang.org/x/text/transform"
)

// A Screen is the standard input and output of a run.
type Screen struct {
	In  io.Reader
	Out *bufio.Writer // data; call Flush at the end
	Err io.Writer     // messages and questions

	InTerminal, OutTerminal, ErrTerminal bool

	// MayRecode says that a shell can corrupt the bytes of Out that are not ASCII. PowerShell 5.1 on
	// Windows turns them into question marks in a pipe, and into other characters in a file.
	MayRecode bool

	Width int // of the terminal that shows Out, in characters; 0 if there is none

	progress *progressbar.ProgressBar // the visible bar, or nil
}

// pipeSize is the usual capacity of a pipe.
const pipeSize = 64 << 10

// New returns a screen for three files.
func New(in, out, err *os.File) *Screen {
	isTerminal := func(f *os.File) bool { return term.IsTerminal(int(f.Fd())) }
	s := &Screen{
		In: in, Out: bufio.NewWriterSize(out, pipeSize), Err: err,
		InTerminal: isTerminal(in), OutTerminal: isTerminal(out), ErrTerminal: isTerminal(err),
	}
	s.MayRecode = runtime.GOOS == "windows" && !s.OutTerminal
	s.Width, _ = strconv.Atoi(os.Getenv("COLUMNS")) // 0 if it is not set
	if s.OutTerminal {
		const defaultWidth = 80
		width, _, _ := term.GetSize(int(out.Fd())) // 0 if unknown
		s.Width = cmp.Or(width, s.Width, defaultWidth)
	}
	return s
}

// Printf writes data.
func (s *Screen) Printf(format string, args ...any) {
	_, _ = fmt.Fprintf(printer{s}, format, args...) // Flush returns the error
}

// Remarkf writes a line to standard error.
func (s *Screen) Remarkf(format string, args ...any) {
	_ = s.Flush() // keeps the order on a terminal; the final Flush reports the error
	_, _ = fmt.Fprintln(s.Err, Printable(fmt.Sprintf(format, args...)))
}

// Flush writes buffered data, and returns the first error of Out.
func (s *Screen) Flush() error {
	s.endProgress()
	return s.Out.Flush()
}

// JSON writes an indented document.
func (s *Screen) JSON(v any) error { return s.json(v, "  ") }

// JSONLine writes a document in one line.
func (s *Screen) JSONLine(v any) error { return s.json(v, "") }

func (s *Screen) json(v any, indent string) error {
	enc := json.NewEncoder(s.JSONWriter())
	enc.SetEscapeHTML(false)
	enc.SetIndent("", indent)
	return enc.Encode(v)
}

// JSONWriter returns a writer for lines of JSON. The escapes of [Printable] are also those of JSON.
func (s *Screen) JSONWriter() io.Writer {
	return &jsonWriter{screen: s, careful: transform.NewWriter(printer{s}, runes.ReplaceIllFormed())}
}

// A jsonWriter is a printer for text that can be invalid, or end within a character.
type jsonWriter struct {
	screen  *Screen
	careful io.Writer // never splits a character
	mayHold bool      // careful may hold the start of one
}

func (w *jsonWriter) Write(text []byte) (int, error) {
	if len(text) == 0 {
		return 0, nil
	}
	if !w.mayHold && isPlain(text) {
		w.screen.endProgress()
		return w.screen.Out.Write(text)
	}
	w.mayHold = text[len(text)-1] >= utf8.RuneSelf
	return w.careful.Write(text)
}

// A printer writes whole characters to Out.
type printer struct{ *Screen }

func (p printer) Write(text []byte) (int, error) {
	p.endProgress()
	if isPlain(text) {
		return p.Out.Write(text)
	}
	_, err := p.Out.WriteString(Printable(string(text)))
	return len(text), err
}

// ErrDeclined means that the answer to a question was not yes.
var ErrDeclined = errors.New("not confirmed, nothing was changed")

// Confirm asks a question on the terminal, and returns nil if the answer is yes.
func (s *Screen) Confirm(ctx context.Context, question string) error {
	if !s.InTerminal {
		return errors.New("cannot ask for confirmation without a terminal, use --force")
	}
	if err := s.Flush(); err != nil {
		return err
	}
	_, _ = fmt.Fprint(s.Err, Printable(question), " (y/N) ")
	line, err := bufio.NewReader(Interruptible(ctx, s.In)).ReadString('\n')
	if err != nil {
		_, _ = fmt.Fprintln(s.Err) // ends the line of the question
		if err == io.EOF {
			return ErrDeclined
		}
		return fmt.Errorf("no answer: %w", err)
	}
	if answer := strings.ToLower(strings.TrimSpace(line)); answer != "y" && answer != "yes" {
		return ErrDeclined
	}
	return nil
}

// Interruptible returns a reader that fails when ctx is done. A read from a terminal or a pipe
// cannot be canceled, so it continues in the background.
func Interruptible(ctx context.Context, r io.Reader) io.Reader { return &interruptible{ctx: ctx, r: r} }

type interruptible struct {
	ctx  context.Context
	r    io.Reader
	idle []byte // the buffer of the last read, if that has ended
}

func (i *interruptible) Read(p []byte) (int, error) {
	data := slices.Grow(i.idle[:0], len(p))[:len(p)]
	i.idle = nil
	done := make(chan error, 1)
	go func() {
		n, err := i.r.Read(data)
		data = data[:n]
		done <- err
	}()
	select {
	case err := <-done:
		i.idle = data
		return copy(p, data), err
	case <-i.ctx.Done():
		return 0, i.ctx.Err()
	}
}
