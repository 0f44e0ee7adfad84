package crypt

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

// ErrKeyAsName rejects a path that looks like a key, without quoting it.
var ErrKeyAsName = errors.New("needs the name of a file, and not the key")

// ReadSecrets returns the keys in a file of the user: at least one. It reads the file once, so that can
// be a pipe. Errors never quote a key.
func ReadSecrets(path string) (secrets [][]byte, _ error) {
	text, err := readText(path)
	switch {
	case err != nil && resemblesKey(path):
		return nil, ErrKeyAsName
	case err != nil:
		return nil, fmt.Errorf("cannot be read: %w", err)
	case strings.HasPrefix(text, "\xff\xfe"), strings.HasPrefix(text, "\xfe\xff"), isUTF16(text):
		return nil, fmt.Errorf("%s is in UTF-16: save it as ASCII", path)
	case strings.Contains(text, "\ufeff"): // not only at the start: a new key may have been prepended
		return nil, fmt.Errorf("%s has a byte order mark: save it as ASCII", path)
	}
	invalid := fmt.Errorf("%s must have a random key of 64 hexadecimal digits in each line, as from: openssl rand -hex 32", path)
	for digits := range strings.FieldsSeq(text) {
		secret, err := hex.DecodeString(digits)
		if err != nil || len(secret) != KeyLen || IsBlank(secret) {
			return nil, invalid
		}
		secrets = append(secrets, secret)
	}
	if secrets == nil {
		return nil, invalid
	}
	return secrets, nil
}

func readText(path string) (string, error) {
	const limit = 1 << 20 // the file can be a device
	file, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer file.Close() // it is only read
	text, err := io.ReadAll(io.LimitReader(file, limit))
	return string(text), err
}

const hexDigits = "0123456789abcdefABCDEF"

// resemblesKey reports whether a text has a long run of hexadecimal digits.
func resemblesKey(text string) bool {
	const longRun = 40
	runs := strings.FieldsFunc(text, func(c rune) bool { return !strings.ContainsRune(hexDigits, c) })
	return slices.ContainsFunc(runs, func(run string) bool { return len(run) >= longRun })
}

// isUTF16 reports whether zeros separate the digits of a text.
func isUTF16(text string) bool {
	return strings.Count(text, "\x00") >= KeyLen && resemblesKey(strings.ReplaceAll(text, "\x00", ""))
}

// IsBlank reports whether all bytes of a secret are equal, as in a buffer that was never filled.
func IsBlank(secret []byte) bool { return bytes.Count(secret, secret[:1]) == len(secret) }
