package natskv_test

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

const shareSocket = ".share.sock"

func TestShareNeedsAWritableDirectory(t *testing.T) {
	dir := t.TempDir()
	closed, err := kv.Open(dir)
	require.NoError(t, err)
	require.NoError(t, closed.Close())
	reader, err := kv.OpenReadOnly(dir, kv.Live())
	require.NoError(t, err)
	defer reader.Close()
	for db, want := range map[*kv.DB]error{
		nil: kv.ErrInvalidOption, kv.New(): errors.ErrUnsupported, closed: kv.ErrClosed, reader: kv.ErrReadOnly,
	} {
		_, err := natskv.Share(db)
		require.ErrorIs(t, err, want)
	}
	require.NoFileExists(t, filepath.Join(dir, shareSocket))
}

func TestShareUntilClose(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(dir, shareSocket)
	db, err := kv.Open(dir)
	require.NoError(t, err)
	defer db.Close()
	first, err := natskv.Share(db)
	require.NoError(t, err)
	_, err = natskv.Share(db)
	require.ErrorIs(t, err, fs.ErrExist)
	require.FileExists(t, socket)

	var archive bytes.Buffer
	require.NoError(t, db.Backup(t.Context(), &archive))
	require.NotContains(t, archive.String(), shareSocket)

	require.NoError(t, first.Close())
	require.NoFileExists(t, socket)
	second, err := natskv.Share(db)
	require.NoError(t, err)
	require.NoError(t, first.Close())
	require.FileExists(t, socket)

	require.NoError(t, db.Close())
	require.NoFileExists(t, socket)
	require.NoError(t, second.Close())
}
