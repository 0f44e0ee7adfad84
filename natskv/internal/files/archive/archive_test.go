package archive

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/store"
)

// FuzzReader reads bytes as an uncompressed backup.
func FuzzReader(f *testing.F) {
	files, err := filepath.Glob("../../../testdata/backups/*/stream.*")
	require.NoError(f, err)
	require.NotEmpty(f, files)
	for _, name := range files {
		compressed, err := os.ReadFile(name)
		require.NoError(f, err)
		data, err := io.ReadAll(s2.NewReader(bytes.NewReader(compressed)))
		require.NoError(f, err)
		f.Add(data)
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var compressed bytes.Buffer
		w := s2.NewWriter(&compressed, s2.WriterUncompressed(), s2.WriterConcurrency(1))
		_, err := w.Write(data)
		require.NoError(t, errors.Join(err, w.Close()))
		r, err := Open(t.Context(), "backup", bytes.NewReader(compressed.Bytes()), Options{})
		if err == nil {
			last := uint64(0)
			err = r.Each(func(m *Message) error {
				require.Greater(t, m.Sequence, last)
				last = m.Sequence
				return nil
			})
		}
		if err == nil {
			return
		}
		_, damaged := errors.AsType[*store.CorruptError](err)
		require.True(t, damaged || errors.Is(err, ErrEncrypted) || errors.Is(err, ErrCompressed), "%v", err)
	})
}
