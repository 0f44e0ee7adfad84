package main

import (
	"errors"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
)

// Indexing the keys of a bucket takes most of the time and memory of a command. So commands that
// read a directory say which keys they need.

// noKeys is a prefix that no key has.
const noKeys = " "

// onlyPrefix calls f. If that opens a directory for reading, it loads only the keys with a prefix.
func (a *app) onlyPrefix(prefix string, f func() error) error {
	a.loadOnly = prefix
	defer func() { a.loadOnly = "" }()
	return f()
}

// readPrefix is read for an f that needs only the keys with a prefix.
func (a *app) readPrefix(prefix string, f func(backend.Bucket) error) error {
	return a.onlyPrefix(prefix, func() error { return a.read(f) })
}

// onlyKeys is onlyPrefix for a key or a pattern, and --prefix. It calls f again with all keys if its
// error depends on them.
func (a *app) onlyKeys(pattern string, f func() error) error {
	if a.onServer() || kv.CheckPattern(pattern) != nil { // the other keys decide whether it is valid
		return f()
	}
	prefix, _, _ := strings.Cut(strings.TrimSuffix(pattern, ">"), "*")
	if len(a.prefix) > len(prefix) {
		prefix = a.prefix
	}
	err := a.onlyPrefix(prefix, f)
	suggestsKeys := errors.Is(err, kv.ErrKeyNotFound) && a.ui.ErrTerminal // see missingKey
	if suggestsKeys || errors.Is(err, kv.ErrHistoryTrimmed) {
		return f()
	}
	return err
}

// readKeys is read for an f that needs only one key, or those of a pattern.
func (a *app) readKeys(pattern string, f func(backend.Bucket) error) error {
	return a.onlyKeys(pattern, func() error { return a.read(f) })
}
