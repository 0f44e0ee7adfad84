// Package fdlimit tells how many files a task may keep open.
package fdlimit

// A task leaves seven eighths of the descriptors to the rest of the process.
const tasks = 8

// Share returns how many descriptors one task may use. It is at least 1.
func Share() int { return max(1, limit()/tasks) }
