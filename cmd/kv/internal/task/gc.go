package task

import (
	"os"
	"runtime/debug"
)

// CollectEagerly keeps the heap near the size of the keys, until restore is called. A command holds
// the keys of a bucket in memory, and the values that it reads become garbage. By default, that
// garbage would double the heap (bench/commands, BenchmarkRevertFrom).
func CollectEagerly() (restore func()) {
	const percent = 40
	previous := debug.SetGCPercent(percent)
	return func() { debug.SetGCPercent(previous) }
}

// LimitGarbage applies CollectEagerly until the end of the task, unless the user has configured the
// collector.
func (t *Task) LimitGarbage() {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return
	}
	restore := CollectEagerly()
	t.AtEnd(func() error {
		restore()
		return nil
	})
}
