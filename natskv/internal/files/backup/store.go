package backup

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/revkv/kv/internal/outer/natsstore"
)

// maxSuggested limits the streams that an error names.
const maxSuggested = 5

// suggestStreams adds to the error for a directory without a backup which streams below it can be
// imported. If some have the name of the new bucket, it names only those.
func suggestStreams(err error, name, dir string) error {
	buckets, _ := natsstore.Buckets(dir) // unreadable accounts are not suggested
	var streams []string
	for _, b := range buckets {
		if natsstore.IsStream(b.Dir) {
			streams = append(streams, b.Dir)
		}
	}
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
