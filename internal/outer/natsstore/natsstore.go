// Package natsstore finds the buckets in the store of a nats-server. natskv.ImportBackup reads them.
//
// A store has this layout, and a user can name each of its directories:
//
//	<store_dir>/jetstream/<account>/streams/KV_<bucket>/meta.inf
package natsstore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/revkv/kv/internal/base/sysfile"
)

const (
	// MetaName is the file with the configuration of a stream.
	MetaName = "meta.inf"

	rootName      = "jetstream"
	streamsName   = "streams"
	messagesName  = "msgs"
	consumersName = "obs"
	bucketPrefix  = "KV_"
)

// A Stream is the directory of a bucket's stream.
type Stream struct {
	Dir     string
	Bucket  string // as the name of the directory suggests
	Account string // its directory
}

// IsStream reports whether dir is the directory of a stream, intact or not.
func IsStream(dir string) bool {
	return exists(filepath.Join(dir, MetaName)) ||
		strings.HasPrefix(filepath.Base(dir), bucketPrefix) && exists(filepath.Join(dir, messagesName))
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// Consumers returns the number of consumers in the directory of a stream.
func Consumers(dir string) int {
	entries, _ := os.ReadDir(filepath.Join(dir, consumersName)) // it can be missing
	return len(slices.DeleteFunc(entries, func(e fs.DirEntry) bool { return sysfile.Is(e.Name()) }))
}

// Is reports whether dir is a stream, or a directory of a store above the streams.
func Is(dir string) bool { return IsStream(dir) || len(parentsOfStreams(dir)) > 0 }

// Buckets returns the buckets below a directory of a store, in order of account and name. It omits
// other streams. If an account is unreadable, it returns the others with an error.
func Buckets(dir string) (streams []Stream, err error) {
	for _, parent := range parentsOfStreams(dir) {
		entries, readErr := os.ReadDir(parent)
		err = errors.Join(err, readErr)
		for _, e := range entries {
			bucket, isBucket := strings.CutPrefix(e.Name(), bucketPrefix)
			if isBucket && !e.Type().IsRegular() {
				streams = append(streams, Stream{Dir: filepath.Join(parent, e.Name()), Bucket: bucket, Account: filepath.Dir(parent)})
			}
		}
	}
	return streams, err
}

// parentsOfStreams returns the directories at or below dir that hold streams, or may do so and cannot
// be read. It returns none unless dir belongs to a store.
func parentsOfStreams(dir string) []string {
	streams, root := filepath.Join(dir, streamsName), filepath.Join(dir, rootName)
	switch {
	case holdsStreams(dir):
		return []string{dir}
	case holdsStreams(streams):
		return []string{streams}
	case exists(root):
		return parentsInAccounts(root)
	}
	return parentsInAccounts(dir)
}

func parentsInAccounts(root string) (parents []string) {
	isStore := filepath.Base(root) == rootName
	accounts, err := os.ReadDir(root)
	if isStore && errors.Is(err, fs.ErrPermission) {
		return []string{root}
	}
	for _, account := range accounts {
		parent := filepath.Join(root, account.Name(), streamsName)
		_, err := os.Stat(parent)
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) || sysfile.Is(account.Name()) {
			continue
		}
		parents = append(parents, parent)
		isStore = isStore || holdsStreams(parent)
	}
	if !isStore {
		return nil
	}
	return parents
}

func holdsStreams(dir string) bool {
	entries, _ := os.ReadDir(dir) // then it has none that can be read
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return !sysfile.Is(e.Name()) && IsStream(filepath.Join(dir, e.Name()))
	})
}
