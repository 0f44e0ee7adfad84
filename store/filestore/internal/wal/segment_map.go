package wal

import (
	"github.com/revkv/kv/internal/onepass"
	"github.com/revkv/kv/store/filestore/internal/fsutil"
)

// minSpared is the size from which a mapping can matter for the memory of a process.
const minSpared = 1 << 20

// spareMapping reports whether a new file stays unmapped, because it is read only once. It then
// keeps its descriptor.
func (s *segment) spareMapping(env *Env, size int64) bool {
	s.spared = s.spared || env.OnePass && size >= minSpared && onepass.TakeDescriptor()
	return s.spared
}

// mapReadOnly maps a file that is not written, unless that is spared.
func (s *segment) mapReadOnly(env *Env) {
	if !s.spareMapping(env, s.size) {
		fsutil.MapReadOnly(s.file, s.size)
	}
}

// mapForAppends maps a new file, and reports whether it has.
func (s *segment) mapForAppends(env *Env) bool {
	// If each append is synced, writing through the mapping is slower than a system call, because
	// each sync write-protects the pages again.
	write := !env.syncsEachAppend()
	if !write && s.spareMapping(env, env.SegmentSize) {
		return false
	}
	return fsutil.Map(s.file, 2*env.SegmentSize, write)
}

// closeFile closes the file for good.
func (s *segment) closeFile() error {
	if s.spared {
		defer onepass.ReturnDescriptor()
	}
	return s.file.Close()
}
