package loading

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/internal/disk/crypt"
)

// loadRows loads a table into a new bucket with the given flags. It returns the keys in the order of
// their revisions, and the messages.
func loadRows(t *testing.T, rows []string, flags ...string) (keys []string, messages string) {
	dir := t.TempDir()
	require.NoError(t, exec.Command("kv", append([]string{"add", "B", "--dir", dir}, flags...)...).Run())
	load := exec.Command("kv", "load", "B", "--dir", dir)
	load.Stdin = strings.NewReader("key,value\n" + strings.Join(rows, ",v\n") + ",v\n")
	output, _ := load.CombinedOutput() // it shows an error

	db, err := kv.OpenReadOnly(dir)
	require.NoError(t, err)
	defer db.Close()
	b, err := db.Bucket(t.Context(), "B")
	require.NoError(t, err)
	status, err := b.Status(t.Context())
	require.NoError(t, err)
	keys = make([]string, status.Keys)
	for e, err := range b.Entries(t.Context(), ">") {
		require.NoError(t, err)
		keys[e.Revision-1] = e.Key
	}
	return keys, string(output)
}

func TestLoadWritesBatchesInTheOrderOfTheFile(t *testing.T) {
	t.Parallel()
	var rows []string
	for i := range 5*maxBatchWrites + 1 {
		rows = append(rows, fmt.Sprintf("k.%07d", i*7919%100_003))
	}

	keys, messages := loadRows(t, append(rows[:len(rows):len(rows)], rows[0]))
	require.Equal(t, append(rows[1:len(rows):len(rows)], rows[0]), keys, messages)

	const rowSize = len("k.0000000v")
	keys, messages = loadRows(t, rows, "--max-bucket-size", strconv.Itoa(rowSize*maxBatchWrites*5/2))
	require.Equal(t, rows[:2*maxBatchWrites], keys, "nothing follows the batch that has failed")
	require.Contains(t, messages, failure.WrittenBefore+"2,000 keys")

	keys, messages = loadRows(t, append(rows, "not a key"))
	require.Empty(t, keys, messages)
}

func TestStashReturnsValuesFromMemoryAndItsFile(t *testing.T) {
	t.Parallel()
	for _, hasFile := range []bool{true, false} {
		env := cli.NewEnv(t.Context(), nil, nil)
		s := newStash(env)
		if !hasFile {
			s.newFile = func() (*crypt.Spool, error) { return nil, os.ErrNotExist }
		}
		valueOf := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, maxStashMemory/3+i) }
		for i := range 6 {
			s.put(strconv.Itoa(i), valueOf(i))
		}
		require.Equal(t, hasFile, s.inMemory <= maxStashMemory)
		for i := range 6 {
			value, err := s.get(strconv.Itoa(i))
			require.NoError(t, err)
			require.True(t, bytes.Equal(valueOf(i), value))
		}
		value, err := s.get("missing")
		require.NoError(t, err)
		require.Nil(t, value)
		require.NoError(t, env.End(nil))
	}
}
