package onserver

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const pageLimit = 64

func pageOf(streams []string, offset int) Page {
	rest := streams[min(offset, len(streams)):]
	return Page{Names: rest[:min(len(rest), pageLimit)], Total: len(streams), Limit: pageLimit}
}

func streamNames(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("%04d", i))
	}
	return names
}

func TestPagesHaveEveryStreamThatRemains(t *testing.T) {
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		streams := streamNames(random.IntN(5 * pageLimit))
		listed := map[string]bool{}
		err := ReadPages(func(offset int) (Page, error) {
			for n := random.IntN(pageLimit / 2); n > 0 && len(streams) > 0; n-- {
				i := random.IntN(len(streams))
				streams = slices.Delete(streams, i, i+1)
			}
			page := pageOf(streams, offset)
			for _, name := range page.Names {
				listed[name] = true
			}
			return page, nil
		})
		require.NoError(t, err, "seed %d", seed)
		for _, name := range streams {
			require.True(t, listed[name], "seed %d: %s", seed, name)
		}
	}
}

func TestFullPageTakesOneRequest(t *testing.T) {
	requests := 0
	require.NoError(t, ReadPages(func(offset int) (Page, error) {
		requests++
		return pageOf(streamNames(pageLimit), offset), nil
	}))
	assert.Equal(t, 1, requests)
}

func TestPagesThatNeverOverlapFail(t *testing.T) {
	streams := streamNames(100 * pageLimit)
	assert.Error(t, ReadPages(func(offset int) (Page, error) {
		streams = streams[pageLimit:]
		return pageOf(streams, offset), nil
	}))
}
