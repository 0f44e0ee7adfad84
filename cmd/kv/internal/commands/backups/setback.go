package backups

import (
	"os"
	"path/filepath"
	"time"
)

// setBackFile holds the time at which "kv restore --at" has created a directory. Nothing else tells
// such a directory from an old snapshot of the disk, for which a refill fails. An entrypoint would then
// never start a program that backs itself up. The library ignores files whose names start with a dot.
const setBackFile = ".restored"

// recordSetBack records that a directory lacks the later points on purpose.
func recordSetBack(dir string) error {
	return os.WriteFile(filepath.Join(dir, setBackFile), []byte(time.Now().UTC().Format(time.RFC3339Nano)), 0o644)
}

// wasSetBackAfter reports whether recordSetBack was called for a directory after a time.
func wasSetBackAfter(dir string, t time.Time) bool {
	text, _ := os.ReadFile(filepath.Join(dir, setBackFile)) // empty if it is missing
	restored, err := time.Parse(time.RFC3339Nano, string(text))
	return err == nil && restored.After(t)
}
