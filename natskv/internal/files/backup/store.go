package backup

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv/natskv/internal/files/archive"
)

// maxSuggested limits the streams that an error names.
const maxSuggested = 5

// suggestStreams adds to the error for a directory without a backup which streams below it can be
// imported. If some have the name of the new bucket, it names only those.
func suggestStreams(err error, name, dir string) error {
	streams := streamsBelow(dir)
	if len(streams) == 0 {
		return err
	}
	named := slices.DeleteFunc(slices.Clone(streams), func(s string) bool { return filepath.Base(s) != "KV_"+name })
	if len(named) > 0 {
		streams = named
	}
	if len(streams) > maxSuggested {
		streams = append(streams[:maxSuggested], fmt.Sprintf("and %d more", len(streams)-maxSuggested))
	}
	return fmt.Errorf("%w; this is the store of a server, so pass the directory of one stream: %s", err, strings.Join(streams, ", "))
}

// streamsBelow returns the directories of the buckets below any level of a store, whose layout is
// <store_dir>/jetstream/<account>/streams/KV_<bucket>. Its twin in the command is
// natsstore.parentsOfStreams.
func streamsBelow(dir string) (streams []string) {
	for _, pattern := range []string{"jetstream/*/streams/KV_*", "*/streams/KV_*", "streams/KV_*", "KV_*"} {
		matches, _ := fs.Glob(os.DirFS(dir), pattern) // the pattern is valid
		for _, match := range matches {
			if stream := filepath.Join(dir, match); archive.IsStream(stream) {
				streams = append(streams, stream)
			}
		}
	}
	return streams
}
