package natsstore

import (
	"archive/tar"
	"compress/gzip"
	"io"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Below returns the stores below a directory, such as a volume. It searches only the nearest
// directories, because dir can be the root of any tree.
func Below(dir string) (stores []string) {
	const maxSearched = 1000
	queue := []string{dir}
	for i := 0; i < len(queue) && i < maxSearched; i++ {
		if streams, _ := Buckets(queue[i]); len(streams) > 0 { // unreadable directories prove nothing
			stores = append(stores, queue[i])
			continue
		}
		entries, _ := os.ReadDir(queue[i])
		for _, e := range entries {
			if e.IsDir() {
				queue = append(queue, filepath.Join(queue[i], e.Name()))
			}
		}
	}
	return stores
}

// InArchive returns the path of the first store in a tar archive, which may be compressed with gzip.
func InArchive(name string) (store string, found bool) {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // a pipe could block
		return "", false
	}
	file, err := os.Open(name)
	if err != nil {
		return "", false
	}
	defer file.Close()
	if unzipped, err := gzip.NewReader(file); err == nil {
		return findStore(tar.NewReader(unzipped))
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return "", false
	}
	return findStore(tar.NewReader(file))
}

func findStore(files *tar.Reader) (store string, found bool) {
	for {
		h, err := files.Next()
		if err != nil || isOwnFile(h.Name) {
			return "", false
		}
		parent := path.Dir(h.Name)
		if path.Base(parent) != messagesName || path.Ext(h.Name) != ".blk" {
			continue
		}
		store = path.Dir(parent) // the stream
		if store != "." && !strings.HasPrefix(path.Base(store), bucketPrefix) {
			continue
		}
		store = path.Dir(store)
		if path.Base(store) == streamsName {
			account := path.Dir(store)
			store = path.Dir(account)
		}
		return store, true
	}
}

// isOwnFile reports whether an entry marks an archive of "kv backup", which needs no further search.
func isOwnFile(name string) bool {
	isManifest, _ := path.Match("[0-9]*-*/MANIFEST", name) // the pattern is valid
	return isManifest
}
