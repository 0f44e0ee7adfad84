package main

import (
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// converted returns what a function makes of each element of a list. It is not nil, which JSON shows as null.
func converted[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, element := range list {
		out[i] = convert(element)
	}
	return out
}

// stdio is the file name that means standard input or output.
const stdio = "-"

// isStdout reports whether a file name is that of standard output.
func isStdout(name string) bool { return name == stdio || name == "/dev/stdout" }

// writeFile calls write with a new file, or with standard output, and shows how far it is. It does not
// replace an existing file, and removes the new one after an error. At the end it shows the name and the size
// of the file. The parameter size is an estimate, or 0.
func (a *app) writeFile(what, name string, size int64, write func(io.Writer) error) error {
	if isStdout(name) {
		if a.ui.OutTerminal {
			return usagef("will not write binary data to a terminal: name a file")
		}
		return write(a.ui.Out)
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && !info.IsDir() { // a pipe, or the null device
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(file), file.Close())
	}
	file, err := os.OpenFile(name, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o666)
	if errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s exists, and is not replaced: name a new file", name)
	}
	if err != nil {
		return err
	}
	if err = write(io.MultiWriter(file, a.ui.Progress(what, size))); err == nil {
		err = file.Sync()
	}
	written, sizing := file.Seek(0, io.SeekCurrent)
	if err = errors.Join(err, sizing, file.Close()); err != nil {
		return errors.Join(err, os.Remove(name))
	}
	a.ui.Remarkf("Wrote %s to %s", sizeText(written), name)
	return nil
}

// open opens a file, or standard input, and shows how much of it was read. It uncompresses the output of gzip. It also
// returns the file if that can be read again as it is.
func (a *app) open(what, name string) (_ io.Reader, plain *os.File, _ error) {
	in, size := a.ui.In, int64(0)
	if name == stdio && a.ui.InTerminal { // where people wait for the command, and not the reverse
		return nil, nil, usagef("the file is missing: add its name, or < file")
	}
	if name != stdio {
		file, err := os.Open(name)
		if err != nil {
			return nil, nil, err
		}
		a.atEnd(file.Close)
		in = file
		if info, err := file.Stat(); err == nil && info.IsDir() {
			return nil, nil, fmt.Errorf("%s is a directory", name)
		} else if err == nil && info.Mode().IsRegular() {
			plain, size = file, info.Size()
		}
	}
	buffered := bufio.NewReader(io.TeeReader(ui.Interruptible(a.ctx, in), a.ui.Progress(what, size)))
	if magic, _ := buffered.Peek(2); string(magic) != "\x1f\x8b" { // the next read returns the error
		return buffered, plain, nil
	}
	unpacked, err := gzip.NewReader(buffered)
	return unpacked, nil, err
}

// openTwice is open for a file that is read twice: first everything is checked. If necessary, it makes a temporary copy.
func (a *app) openTwice(what, name string) (load.Input, error) {
	in, file, err := a.open("read", name)
	if err == nil && file == nil {
		if file, err = a.temporaryFile(); err == nil {
			_, err = io.Copy(file, in)
		}
	}
	if err != nil {
		return nil, err
	}
	size, err := file.Seek(0, io.SeekEnd) // what is appended later is not checked, and so not read
	bar := a.ui.Progress(what, 2*size)
	return func() io.Reader {
		return io.TeeReader(ui.Interruptible(a.ctx, io.NewSectionReader(file, 0, size)), bar)
	}, err
}

// temporaryFile creates a file that is removed when the command has ended.
func (a *app) temporaryFile() (*os.File, error) {
	file, err := os.CreateTemp("", "kv-*")
	if err == nil {
		a.atEnd(func() error { return errors.Join(file.Close(), os.Remove(file.Name())) })
	}
	return file, err
}

// inFile adds the name of a file to an error.
func inFile(name string, err error) error {
	if name == stdio {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// unmarked returns text in UTF-8 without a byte order mark. Editors write one, and PowerShell writes UTF-16.
func unmarked(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}
