package supervisor

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// executable returns a path of the running program that survives an upgrade of its file.
func executable() (string, error) {
	const self = "/proc/self/exe"
	_, err := os.Stat(self)
	return self, err
}

// adoptOrphans makes the calling process the parent of its orphaned descendants, so that it can
// find and await daemons too. If the kernel does not support that, only the group is supervised.
func adoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) }

// isIgnoredByKernel reports whether the calling process ignores a signal. Package signal does not
// know that for the signals of job control.
func isIgnoredByKernel(sig syscall.Signal) bool {
	status, _ := os.ReadFile("/proc/self/status") // without it, no signal counts as ignored
	_, rest, _ := bytes.Cut(status, []byte("\nSigIgn:"))
	var mask uint64
	_, _ = fmt.Sscanf(string(rest), "%x", &mask)
	return mask&(1<<(sig-1)) != 0
}

// signalAll sends a signal once to each member of a process group and to each other descendant.
func signalAll(group int, sig syscall.Signal) {
	others := descendants() // listed first: a parent that dies during the listing hides its children
	signalGroup(group, sig)
	for _, p := range others {
		if p.group != group {
			_ = unix.Kill(p.pid, sig)
		}
	}
}

type process struct{ pid, parent, group int }

// descendants lists the descendants of the calling process.
func descendants() []process {
	entries, _ := os.ReadDir("/proc") // executable has found it
	children := map[int][]process{}
	for _, entry := range entries {
		if p, err := readProcess(entry.Name()); err == nil {
			children[p.parent] = append(children[p.parent], p)
		}
	}
	found := []process{{pid: os.Getpid()}}
	for i := 0; i < len(found); i++ {
		parent := found[i].pid
		found = append(found, children[parent]...)
		delete(children, parent) // the listing is not atomic, so it could contain a cycle
	}
	return found[1:]
}

// readProcess reads an entry of /proc.
func readProcess(name string) (p process, err error) {
	if p.pid, err = strconv.Atoi(name); err != nil {
		return p, err
	}
	stat, err := os.ReadFile("/proc/" + name + "/stat")
	if err != nil {
		return p, err
	}
	afterName := stat[bytes.LastIndexByte(stat, ')')+1:]
	var state string
	_, err = fmt.Sscan(string(afterName), &state, &p.parent, &p.group)
	return p, err
}

// killWithCaller has the kernel kill a process group when the calling process dies or calls the
// returned function. This covers the launcher and the supervisor being killed together.
//
// Closing one end of a pipe signals the owner of the other end if that is in O_ASYNC mode. Both
// ends are armed because the order in which an exiting process closes them is not defined.
// PR_SET_PDEATHSIG would only reach the direct child.
func killWithCaller(group int) (release func()) {
	var ends [2]int
	if err := unix.Pipe2(ends[:], unix.O_CLOEXEC); err != nil {
		return func() {}
	}
	for _, fd := range ends {
		// Best effort: some sandboxes do not implement these.
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETOWN, -group)
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETSIG, int(unix.SIGKILL))
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_ASYNC)
	}
	return func() {
		_ = unix.Close(ends[0])
		_ = unix.Close(ends[1])
	}
}
