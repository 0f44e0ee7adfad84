package main

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// This file reads input of unknown size, and stops soon after a limit.

// An inputLimit is a number of bytes, and what imposes it.
type inputLimit struct {
	bytes  int64
	source string
}

func (l inputLimit) String() string {
	return fmt.Sprintf("%d bytes (%s), the limit %s", l.bytes, sizeText(l.bytes), l.source)
}

// within lowers a limit to what fits into memory a number of times.
func (l inputLimit) within(copies int64) inputLimit {
	if fits := load.AvailableMemory() / copies; fits < l.bytes {
		return inputLimit{bytes: fits, source: "for the available memory"}
	}
	return l
}

// readValue reads the value of a key from standard input. It opens the bucket for its limit only if
// the value is large.
func (a *app) readValue(key string) ([]byte, error) {
	const chunkSize = 64 << 10
	const copies = 4 // that reading and writing a value make
	in := ui.Interruptible(a.ctx, a.ui.In)
	next := func() ([]byte, error) { return io.ReadAll(io.LimitReader(in, chunkSize)) }
	chunk, err := next()
	if err != nil || len(chunk) < chunkSize {
		return chunk, err
	}
	limits, err := a.limits()
	if err != nil {
		return nil, err
	}
	limit := inputLimit{bytes: limits.Value, source: "of a value in this bucket"}
	known := chunkSize + unreadBytes(a.ui.In)
	if known <= limit.bytes {
		limit = limit.within(copies)
	}
	var chunks [][]byte
	for size := int64(chunkSize); max(size, known) <= limit.bytes; size += int64(len(chunk)) {
		chunks = append(chunks, chunk)
		if len(chunk) < chunkSize {
			return bytes.Join(chunks, nil), nil
		}
		if chunk, err = next(); err != nil {
			return nil, err
		}
	}
	reason := fmt.Sprint("standard input exceeds ", limit)
	return nil, &kv.KeyError{Op: "write", Bucket: a.bucket, Key: key, Reason: reason, Err: kv.ErrValueTooLarge}
}

// unreadBytes returns the remaining size of a regular file, and 0 for other readers.
func unreadBytes(r io.Reader) int64 {
	file, ok := r.(*os.File)
	if !ok {
		return 0
	}
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	offset, err := file.Seek(0, io.SeekCurrent)
	if err != nil {
		return 0
	}
	return info.Size() - offset
}

// exportText returns the text of an export. It fails in a line that is too long for a value of
// maxValue bytes, or for the memory.
func exportText(r io.Reader, maxValue int64) io.Reader {
	const (
		escapedByte = int64(len(`\u0000`))
		otherFields = 2 << 20 // a key and headers, or a configuration
		copies      = 10      // that reading, parsing and writing a line make
	)
	limit := inputLimit{bytes: escapedByte*maxValue + otherFields, source: fmt.Sprintf("for a value of at most %d bytes", maxValue)}
	return &lineLimiter{input: withoutBOM(r), limit: limit.within(copies)}
}

// A lineLimiter fails once the current line exceeds a limit.
type lineLimiter struct {
	input  io.Reader
	limit  inputLimit
	length int64
}

func (l *lineLimiter) Read(p []byte) (int, error) {
	if l.length > l.limit.bytes {
		return 0, fmt.Errorf("it exceeds %v", l.limit)
	}
	n, err := l.input.Read(p)
	l.length += int64(n)
	if end := bytes.LastIndexByte(p[:n], '\n'); end >= 0 {
		l.length = int64(n - end - 1)
	}
	return n, err
}
