package proof

import (
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/revkv/kv/kvtest"
)

// Rewrite records the answers of the specification again, and writes its files to dir. The function
// place returns a new implementation for a script, or nil to keep the answers of the script.
func Rewrite(dir string, place func(kvtest.Script) kvtest.Place) error {
	for file, scripts := range kvtest.Specification() {
		texts := make([]string, len(scripts))
		var recording sync.WaitGroup // some implementations sleep in real time
		for i, s := range scripts {
			recording.Go(func() {
				if p := place(s); p != nil {
					s.Record(p)
				}
				texts[i] = s.String()
			})
		}
		recording.Wait()
		path := filepath.Join(dir, file+".txt")
		if err := os.WriteFile(path, []byte(strings.Join(texts, "\n")), 0o644); err != nil {
			return err
		}
	}
	return nil
}
