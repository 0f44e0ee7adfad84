package repository

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPartialErrorGivesEachReasonOnce(t *testing.T) {
	at := time.Unix(1e9, 0)
	stale := []Stale{{"new", time.Time{}, "outage"}, {"bad", at, "corrupt"}}
	for i := range 200 {
		stale = append(stale, Stale{fmt.Sprint("b", i), at, "outage"})
	}
	err := PartialError(stale)
	assert.ErrorIs(t, err, ErrPartial)
	assert.Equal(t, "some buckets could not be backed up: bucket new is missing, "+
		"buckets b0, b1, b2, b3, b4, b5, b6, b7, b8, b9 and 190 more have their state of T (outage); bucket bad has its state of T (corrupt)",
		strings.ReplaceAll(err.Error(), exact(at), "T"))

	for i := range stale {
		stale[i].Reason = stale[i].Bucket
	}
	assert.Equal(t, len(stale), strings.Count(PartialError(stale).Error(), "\n"))
}

func TestPartialErrorAbridgesOnlyLongLists(t *testing.T) {
	for reasons, want := range map[string]string{ // a letter for each bucket
		"xxx":        ": bucket 0 is missing, bucket 1 is missing, bucket 2 is missing (x)",
		"xxxx":       ": buckets 0, 1, 2, 3 are missing (x)",
		"xxxxxxxxxx": ": buckets 0, 1, 2, 3, 4, 5, 6, 7, 8, 9 are missing (x)",
		"xyz":        ": bucket 0 is missing (x); bucket 1 is missing (y); bucket 2 is missing (z)",
	} {
		var stale []Stale
		for i, reason := range reasons {
			stale = append(stale, Stale{Bucket: fmt.Sprint(i), Reason: string(reason)})
		}
		assert.EqualError(t, PartialError(stale), ErrPartial.Error()+want)
	}
}
