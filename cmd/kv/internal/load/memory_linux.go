package load

import (
	"math"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// availableMemory returns how many more bytes the process can use, within the memory of the machine,
// the limit of its container, and the limits of ulimit. It ignores those that it cannot read.
func availableMemory() int64 {
	available := int64(math.MaxInt64)
	if free, ok := procSize("/proc/meminfo", "MemAvailable:"); ok {
		swap, _ := procSize("/proc/meminfo", "SwapFree:")
		available = free + swap
	}
	for _, path := range []string{"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"} {
		text, _ := os.ReadFile(path)
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			available = min(available, limit)
		}
	}
	for resource, usage := range map[int]string{unix.RLIMIT_AS: "VmSize:", unix.RLIMIT_DATA: "VmData:"} {
		var limit unix.Rlimit
		if err := unix.Getrlimit(resource, &limit); err == nil && limit.Cur < math.MaxInt64 {
			used, _ := procSize("/proc/self/status", usage)
			available = min(available, int64(limit.Cur)-used)
		}
	}
	return available
}

// procSize returns the bytes in a line such as "VmSize: 12 kB" of a file.
func procSize(path, label string) (size int64, ok bool) {
	text, _ := os.ReadFile(path)
	_, rest, _ := strings.Cut(string(text), label)
	number, _, _ := strings.Cut(rest, "kB")
	kibibytes, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	return kibibytes << 10, err == nil
}
