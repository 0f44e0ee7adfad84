package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// converted applies convert to each element of a list. The result is never nil, which JSON would
// encode as null.
func converted[From, To any](list []From, convert func(From) To) []To {
	out := make([]To, len(list))
	for i, element := range list {
		out[i] = convert(element)
	}
	return out
}

// stdio is the file name that means standard input or output.
const stdio = "-"

// isStdout reports whether a file name denotes standard output.
func isStdout(name string) bool { return name == stdio || name == "/dev/stdout" }

// writeFile calls write with a new file or with standard output. It never replaces an existing
// file, and the new one appears only when it is complete. The progress bar has a label and an
// estimated size, which may be 0.
func (a *app) writeFile(label, name string, size int64, write func(io.Writer) error) error {
	if isStdout(name) {
		if a.ui.OutTerminal {
			return usagef("will not write binary data to a terminal: name a file")
		}
		return write(a.ui.Out)
	}
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() && !info.IsDir() { // a pipe or a device
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		return errors.Join(writeBuffered(file, write), file.Close())
	}
	file, err := createFile(name)
	if err != nil {
		return err
	}
	err = writeBuffered(io.MultiWriter(file, a.ui.Progress(label, size)), write)
	written, seekErr := file.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr); err != nil {
		return errors.Join(err, file.discard())
	}
	if err := file.commit(); err != nil {
		return err
	}
	a.ui.Remarkf("Wrote %s to %s", sizeText(written), name)
	return a.shareLikeDatabase(name)
}

// writeBuffered calls write with a buffer for w, so that a line costs no system call (bench/sqlite).
// What precedes an error reaches w too.
func writeBuffered(w io.Writer, write func(io.Writer) error) error {
	const bufferSize = 64 << 10
	buffer := bufio.NewWriterSize(w, bufferSize)
	err := write(buffer)
	flushErr := buffer.Flush()
	return cmp.Or(err, flushErr)
}

// temporaryFile creates a file that is removed when the command exits. Except on Windows it has no
// name, so that not even SIGKILL leaves its contents behind.
func (t *task) temporaryFile() (*os.File, error) {
	file, err := os.CreateTemp("", "kv-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil { // Windows cannot remove an open file
		t.atEnd(func() error { return os.Remove(file.Name()) })
	}
	t.atEnd(file.Close)
	return file, nil
}

// inFile adds the name of a file to an error.
func inFile(name string, err error) error {
	if name == stdio {
		return err
	}
	return fmt.Errorf("%s: %w", name, err)
}

// withoutBOM removes a byte order mark, and converts the UTF-16 that PowerShell writes to UTF-8.
func withoutBOM(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}
