// Package output creates the files that commands write: atomically, and as private as the database.
package output

import (
	"bufio"
	"cmp"
	"errors"
	"io"
	"os"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// IsStdout reports whether a file name denotes standard output.
func IsStdout(name string) bool { return name == paths.Stdio || name == "/dev/stdout" }

// WriteFile calls write with a new file or with standard output. It never replaces an existing
// file, and the new one appears only when it is complete. The progress bar has a label and an
// estimated size, which may be 0.
func WriteFile(env *cli.Env, label, name string, size int64, write func(io.Writer) error) error {
	if IsStdout(name) {
		if env.UI.OutTerminal {
			return failure.Usagef("will not write binary data to a terminal: name a file")
		}
		return write(env.UI.Out)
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
	err = writeBuffered(io.MultiWriter(file, env.UI.Progress(label, size)), write)
	written, seekErr := file.Seek(0, io.SeekCurrent)
	if err := errors.Join(err, seekErr); err != nil {
		return errors.Join(err, file.discard())
	}
	if err := file.commit(); err != nil {
		return err
	}
	env.UI.Remarkf("Wrote %s to %s", ui.Size(written), name)
	return ShareLikeDatabase(env, name)
}

// CheckNew fails if a name belongs to a file, which WriteFile would not replace.
func CheckNew(name string) error {
	info, err := os.Stat(name)
	if !IsStdout(name) && err == nil && (info.Mode().IsRegular() || info.IsDir()) {
		return existsError(name)
	}
	return nil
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
