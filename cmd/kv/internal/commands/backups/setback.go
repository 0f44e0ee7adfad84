package backups

import (
	"os"
	"path/filepath"
	"time"

	"github.com/revkv/kv/internal/disk/dirlock"
)

// recordSetBack records that "kv restore --at" has just created a directory, which lacks the later
// points on purpose. Nothing else tells it from an old snapshot of the disk, for which a refill fails.
// An entrypoint would then never start a program that backs itself up.
func recordSetBack(dir string) error {
	return os.WriteFile(filepath.Join(dir, dirlock.RestoredNote), []byte(time.Now().UTC().Format(time.RFC3339Nano)), 0o644)
}

// wasSetBackAfter reports whether recordSetBack was called for a directory after a time.
func wasSetBackAfter(dir string, t time.Time) bool {
	text, _ := os.ReadFile(filepath.Join(dir, dirlock.RestoredNote)) // empty if it is missing
	restored, err := time.Parse(time.RFC3339Nano, string(text))
	return err == nil && restored.After(t)
}
