package copies_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/kvbackup"
)

func TestRecentTimeWaitsBrieflyForItsPoint(t *testing.T) {
	for every, want := range map[time.Duration]string{time.Second: "Differences in 1 key", time.Hour: "cannot prove the state"} {
		synctest.Test(t, func(t *testing.T) {
			dir, backups := t.TempDir(), t.TempDir()
			db, err := kv.Open(dir)
			require.NoError(t, err)
			defer db.Close()
			b, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", History: 5})
			require.NoError(t, err)
			put := func(value string) {
				_, err := b.PutString(t.Context(), "a", value)
				require.NoError(t, err)
				time.Sleep(time.Millisecond)
			}
			put("good")
			backup, err := kvbackup.Start(db, backups, kvbackup.Options{Keep: 24 * time.Hour, Every: every})
			require.NoError(t, err)
			defer backup.Close()
			time.Sleep(time.Millisecond)
			at := ui.ExactTime(time.Now())
			time.Sleep(time.Millisecond)
			put("bad")

			r := clitest.RunWith(t, []string{"diff", "B", "--dir", dir, "--from", backups, "--at", at}, "")
			assert.Contains(t, r.Out+r.Err, want)
		})
	}
}
