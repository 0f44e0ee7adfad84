//go:build !linux

package prefetch

func populate([]byte) {}
