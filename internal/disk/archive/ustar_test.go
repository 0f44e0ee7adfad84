package archive

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Archives have the same bytes as those of package archive/tar, and each reads those of the other.
func TestTar(t *testing.T) {
	files := map[string]string{
		"1-b/MANIFEST": "text", "REVKV": "", "1-" + strings.Repeat("n", 100) + "/00000001.seg": strings.Repeat("x", 1024),
	}
	for name, text := range files {
		var got, want bytes.Buffer
		require.NoError(t, writeBytes(&got, name, []byte(text)))
		require.NoError(t, writeTrailer(&got))
		theirs := tar.NewWriter(&want)
		require.NoError(t, theirs.WriteHeader(&tar.Header{
			Typeflag: tar.TypeReg, Name: name, Size: int64(len(text)), Mode: 0o600, ModTime: time.Unix(0, 0), Format: tar.FormatUSTAR,
		}))
		_, err := io.WriteString(theirs, text)
		require.NoError(t, err)
		require.NoError(t, theirs.Close())
		require.Equal(t, want.Bytes(), got.Bytes())

		got.WriteString("more")
		r := &tarReader{R: &got}
		h, err := r.Next()
		require.NoError(t, err)
		require.Equal(t, fileHeader{name, '0', int64(len(text))}, *h)
		read, err := io.ReadAll(r)
		require.NoError(t, err)
		require.Equal(t, text, string(read))
		_, err = r.Next()
		require.Equal(t, io.EOF, err)
		require.Equal(t, "more", got.String(), "nothing after the end is read")
	}
}

func TestHeaderNeverTruncatesAField(t *testing.T) {
	longest := strings.Repeat("d", 155) + "/" + strings.Repeat("f", 100)
	header, err := Header(longest, maxFileSize)
	require.NoError(t, err)
	h, err := tar.NewReader(bytes.NewReader(header)).Next()
	require.NoError(t, err)
	require.Equal(t, longest, h.Name)
	require.Equal(t, int64(maxFileSize), h.Size)

	for name, size := range map[string]int64{"d" + longest: 0, longest + "f": 0, longest: maxFileSize + 1} {
		_, err := Header(name, size)
		require.ErrorContains(t, err, "does not fit in a tar header")
	}
}

// editHeader changes the header at the start of data, and corrects its checksum.
func editHeader(data []byte, change func(*block)) {
	b := (*block)(data)
	change(b)
	copy(b.checksum(), fmt.Sprintf("%06o\x00 ", b.sum()))
}
