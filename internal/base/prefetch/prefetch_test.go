package prefetch

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPrefetchChangesNothing(t *testing.T) {
	want := bytes.Repeat([]byte("0123456789"), maxBytes)
	got := bytes.Clone(want)
	for start := range lineSize + 1 {
		for size := range maxBytes + 2 {
			Slice(got[start : start+size])
		}
		Value(&got[start])
	}
	Slice[byte](nil)
	String("")
	Value[int](nil)
	Value(&struct{}{})
	require.Equal(t, want, got)
}

func TestPagesChangesNothing(t *testing.T) {
	want := bytes.Repeat([]byte("0123456789"), minPages)
	got := bytes.Clone(want)
	for _, start := range []int{0, 1, 4095, len(got) - minPages, len(got)} {
		Pages(got[start:])
	}
	require.Equal(t, want, got)
}

func TestArgumentsStayOnTheStack(t *testing.T) {
	allocations := testing.AllocsPerRun(10, func() {
		var buffer [lineSize]byte
		Value(&buffer)
		Slice(buffer[:])
	})
	require.Zero(t, allocations)
}
