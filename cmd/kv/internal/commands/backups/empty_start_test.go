package backups_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvbackup"
)

func TestRemedyOfAnEmptyStartWorksAsPrinted(t *testing.T) {
	t.Parallel()
	old, lost, points := clitest.NewDirectory(t), clitest.NewDirectory(t), filepath.Join(t.TempDir(), "backups")
	old.Step("add B --history 5")
	old.Step("put B invoice 7")
	clitest.SavePoint(t, old.Dir, points)
	start := func(db *kv.DB) error {
		if _, err := db.EnsureBucket(t.Context(), kv.Config{Bucket: "B", History: 5}); err != nil {
			return err
		}
		backup, err := kvbackup.Start(db, points, kvbackup.Options{Keep: time.Hour})
		if err != nil {
			return err
		}
		return backup.Close()
	}
	err := clitest.WriteTo(lost.Dir, start)
	require.ErrorIs(t, err, kvbackup.ErrReplaced)
	commands := clitest.Recommended(err.Error())
	require.Len(t, commands, 1)

	lost.WithDB(func(*kv.DB) error {
		assert.NotZero(t, clitest.RunWith(t, commands[0], "").Status, "the program still runs")
		return nil
	})
	clitest.Succeeded(t, clitest.RunWith(t, commands[0], ""))
	assert.Equal(t, old.History("invoice"), lost.History("invoice"))
	assert.NoError(t, clitest.WriteTo(lost.Dir, start))
	assert.Contains(t, clitest.RunWith(t, commands[0], "").Err, "is not empty")
}
