package keys

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/input"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// readValue reads the value of a key from standard input. It opens the bucket for its limit only if
// the value is large.
func readValue(env *cli.Env, key string) ([]byte, error) {
	const chunkSize = 64 << 10
	const copies = 4 // that reading and writing a value make
	in := ui.Interruptible(env.Ctx, env.UI.In)
	next := func() ([]byte, error) { return io.ReadAll(io.LimitReader(in, chunkSize)) }
	chunk, err := next()
	if err != nil || len(chunk) < chunkSize {
		return chunk, err
	}
	limits, err := env.Limits()
	if err != nil {
		return nil, err
	}
	limit := input.Limit{Bytes: limits.Value, Source: "of a value in this bucket"}
	known := chunkSize + unreadBytes(env.UI.In)
	if known <= limit.Bytes {
		limit = limit.Within(copies)
	}
	var chunks [][]byte
	for size := int64(chunkSize); max(size, known) <= limit.Bytes; size += int64(len(chunk)) {
		chunks = append(chunks, chunk)
		if len(chunk) < chunkSize {
			return bytes.Join(chunks, nil), nil
		}
		if chunk, err = next(); err != nil {
			return nil, err
		}
	}
	reason := fmt.Sprint("standard input exceeds ", limit)
	return nil, &kv.KeyError{Op: "write", Bucket: env.Bucket, Key: key, Reason: reason, Err: kv.ErrValueTooLarge}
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
