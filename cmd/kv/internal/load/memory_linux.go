package load

import (
	"math"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// availableMemory returns how many more bytes the process can use: of the memory of the machine and
// its container, and of the address space that ulimit allows. It ignores limits that it cannot read.
func availableMemory() (memory, addresses int64) {
	memory = math.MaxInt64
	addresses = math.MaxInt64
	if free, ok := procSize("/proc/meminfo", "MemAvailable:"); ok {
		swap, _ := procSize("/proc/meminfo", "SwapFree:")
		memory = free + swap
	}
	for _, path := range []string{"/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"} {
		text, _ := os.ReadFile(path)
		if limit, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil {
			memory = min(memory, limit)
		}
	}
	for resource, usage := range map[int]string{unix.RLIMIT_AS: "VmSize:", unix.RLIMIT_DATA: "VmData:"} {
		var limit unix.Rlimit
		if err := unix.Getrlimit(resource, &limit); err == nil && limit.Cur < math.MaxInt64 {
			used, _ := procSize("/proc/self/status", usage)
			addresses = min(addresses, int64(limit.Cur)-used)
		}
	}
	return memory, addresses
}

// procSize returns the bytes in a line such as "VmSize: 12 kB" of a file.
func procSize(path, label string) (size int64, ok bool) {
	text, _ := os.ReadFile(path)
	_, rest, _ := strings.Cut(string(text), label)
	number, _, _ := strings.Cut(rest, "kB")
	kibibytes, err := strconv.ParseInt(strings.TrimSpace(number), 10, 64)
	return kibibytes << 10, err == nil
}
