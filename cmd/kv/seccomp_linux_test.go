package main

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// withoutChown calls f on a thread on which chown fails, as it does in the processes that f starts.
func withoutChown(f func() error) error {
	const (
		loadWord, jumpIfEqual, result        = 0x20, 0x15, 0x06
		allow, fail                          = 0x7fff0000, 0x00050000 | uint32(syscall.EPERM)
		setNoNewPrivileges, seccompUseFilter = 38, 2
	)
	rules := []syscall.SockFilter{
		{Code: loadWord}, // the number of the call
		{Code: jumpIfEqual, K: syscall.SYS_FCHOWNAT, Jf: 1},
		{Code: result, K: fail},
		{Code: result, K: allow},
	}
	filter := &syscall.SockFprog{Len: uint16(len(rules)), Filter: &rules[0]}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // the thread and its filter stop with the goroutine
		_, _, errno := syscall.RawSyscall6(syscall.SYS_PRCTL, setNoNewPrivileges, 1, 0, 0, 0, 0)
		if errno == 0 {
			_, _, errno = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_SECCOMP, seccompUseFilter, uintptr(unsafe.Pointer(filter)))
		}
		if errno != 0 {
			done <- errno
			return
		}
		done <- f()
	}()
	return <-done
}

// The filters of systemd kill a process at a chown. Here it fails, and the file then stays private.
func TestGroupAccessNeedsNoChownIfTheOwnersAgree(t *testing.T) {
	t.Parallel()
	dir, saved := filepath.Join(t.TempDir(), "data"), t.TempDir()
	db, err := kv.Open(dir, kv.GroupAccess(), kv.SyncNever())
	require.NoError(t, err)
	defer db.Close()
	_, err = db.CreateBucket(t.Context(), kv.Config{Bucket: "B"})
	require.NoError(t, err)

	export, backup := filepath.Join(saved, "B.jsonl"), filepath.Join(saved, "all.tar")
	require.NoError(t, withoutChown(func() error {
		shared, err := natskv.Share(db)
		if err != nil {
			return err
		}
		t.Cleanup(func() { shared.Close() })
		return errors.Join(
			exec.Command("kv", "export", "B", export, "--dir", dir).Run(),
			exec.Command("kv", "backup", backup, "--dir", dir).Run(),
		)
	}))

	sockets, err := filepath.Glob(filepath.Join(dir, "*.sock"))
	require.NoError(t, err)
	require.Len(t, sockets, 1)
	for name, want := range map[string]fs.FileMode{sockets[0]: 0o660, export: 0o640, backup: 0o640} {
		info, err := os.Stat(name)
		require.NoError(t, err)
		require.Equal(t, want, info.Mode().Perm(), name)
	}
}
