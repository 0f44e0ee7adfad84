package format

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	"github.com/revkv/kv/store"
)

// The names in this file call the lock file of a database directory its marker.

// markerText is the lock file after its first line. Its length must never change, because each
// writer overwrites in place what the previous one has left, which may be another release.
const markerText = `This directory holds key-value buckets of github.com/revkv/kv.
Never delete this file: it locks the directory. This opening: %.*s
Last opened by process %10d
`

// TokenLen is the length of a token in a lock file.
const TokenLen = 16

// NoToken is the token in the lock file after a clean shutdown.
const NoToken = "0000000000000000"

// Marker returns the contents of a lock file without a token.
func Marker(process int) []byte { return OpenMarker(process, NoToken) }

// OpenMarker returns the contents of a lock file with the process ID and the token of a writer. A
// token has TokenLen letters and digits, and is unique to one Open.
func OpenMarker(process int, token string) []byte {
	return fmt.Appendf(nil, "%s%d\n"+markerText, firstLine, Version, TokenLen, token, process)
}

// MarkerToken returns the token in a lock file, or "" if it has none.
func MarkerToken(text []byte) string {
	_, rest, _ := bytes.Cut(text, []byte("This opening: "))
	token, _, _ := bytes.Cut(rest, []byte("\n"))
	return string(token)
}

// MarkerProcess returns the process ID in a lock file, or 0.
func MarkerProcess(text []byte) (process int) {
	at := bytes.LastIndexByte(text, ' ')
	process, _ = strconv.Atoi(strings.TrimSpace(string(text[at+1:])))
	return process
}

// KeyRingLine replaces EncryptedLine in lock files from version 6 on, and in the key files and archives
// that have retired keys.
const KeyRingLine = "revkv 6 encrypted\n"

// IsEncryptedMarker reports whether a lock file, as it is on the disk, is that of an encrypted directory.
func IsEncryptedMarker(text []byte) bool {
	return bytes.HasPrefix(text, []byte(EncryptedLine)) || bytes.HasPrefix(text, []byte(KeyRingLine))
}

// CheckMarker checks the first line of a lock file. name is its path, for errors.
func CheckMarker(name string, text []byte) error {
	if IsEncryptedMarker(text) {
		return NeedsKey(name)
	}
	_, rest, _, err := cutVersion(name, text)
	if err == nil && rest != "" { // such as a corrupt EncryptedLine
		return &store.CorruptError{File: name, Reason: fmt.Sprintf("expected nothing after the version, found %.40q", rest)}
	}
	return err
}

// MarkerVersion returns the format version in a lock file. If that is unreadable, it returns Version.
func MarkerVersion(text []byte) int {
	version, _, _, err := cutVersion(MarkerName, text)
	if err != nil {
		return Version
	}
	return version
}

// WithVersion returns the contents of a lock file with another format version.
func WithVersion(text []byte, version int) []byte {
	return fmt.Appendf(nil, "%s%d\n%s", firstLine, version, AfterVersion(text))
}

// AfterVersion returns the contents of a lock file without the line that has the format version.
func AfterVersion(text []byte) []byte {
	_, rest, _ := bytes.Cut(text, []byte("\n"))
	return rest
}
