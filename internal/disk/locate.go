package disk

import (
	"cmp"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"

	"github.com/revkv/kv/internal/disk/dirlock"
	"github.com/revkv/kv/store/filestore/vfs"
)

// Locate returns the path at which to open a database or a repository. Earlier releases appended a
// path such as /data to the working directory on Windows. If only that place has data, Locate
// returns it. Otherwise it returns path. log can be nil.
func Locate(fsys vfs.FS, path string, log *slog.Logger) string {
	if !isPartlyAbsolute(path) {
		return path
	}
	former := joinUncleaned(workingDirOf(path), path)
	if !hasData(fsys, former) || leadToSameDirectory(fsys, path, former) {
		return path
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	if hasData(fsys, path) {
		log.Warn("ignoring a second database, which an earlier release has put below the working directory",
			"dir", path, "ignored", filepath.Clean(former))
		return path
	}
	log.Warn("using the database that an earlier release has put below the working directory; move it, or change the path",
		"dir", path, "used", filepath.Clean(former))
	return former
}

// isPartlyAbsolute reports whether a path of Windows has either a root or a drive, as /data and
// C:data do.
func isPartlyAbsolute(path string) bool {
	if runtime.GOOS != "windows" || path == "" || filepath.IsAbs(path) {
		return false
	}
	return os.IsPathSeparator(path[0]) || filepath.VolumeName(path) != ""
}

func hasData(fsys vfs.FS, path string) bool {
	dir, err := fsys.Resolve(path)
	return err == nil && dirlock.HasData(fsys, dir)
}

func leadToSameDirectory(fsys vfs.FS, a, b string) bool {
	first, firstErr := fsys.Resolve(a)
	second, secondErr := fsys.Resolve(b)
	return firstErr == nil && secondErr == nil && first == second
}
