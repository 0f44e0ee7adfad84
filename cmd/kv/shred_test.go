package main

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/natskv"
)

func TestShredBesideAService(t *testing.T) {
	s, _ := startChecking(t, func(_ context.Context, _ natskv.Peer, e kv.Entry) (map[string][]string, error) {
		if strings.HasPrefix(e.Key, "held.") {
			return nil, errors.New("under a legal hold")
		}
		return nil, nil
	})
	repo := filepath.Join(t.TempDir(), "backups")
	backup, err := kvbackup.Start(s.DB, repo, kvbackup.Options{Keep: time.Hour})
	require.NoError(t, err)
	defer backup.Close()
	for _, key := range []string{"annika", "held.deleted", "purged"} {
		_, err = s.Bucket.PutString(t.Context(), key, "secret of "+key)
		require.NoError(t, err)
	}
	_, err = s.Bucket.Delete(t.Context(), "held.deleted")
	require.NoError(t, err)

	for _, pattern := range []string{">", "held.only-in-backups"} {
		assert.Contains(t, clitest.RunIn(t, s.Dir, "", "shred", "B", pattern, "--force").Err, "legal hold")
	}
	r := clitest.Succeeded(t, clitest.RunIn(t, s.Dir, "", "shred", "B", "annika", "--force"))
	assert.Contains(t, r.Err, "has saved a point")
	_, err = s.Bucket.PutString(t.Context(), "purged", "secret of purged, again")
	require.NoError(t, err)
	clitest.Done(t, s.Dir, "", "purge", "B", "purged", "--force")
	assert.Contains(t, clitest.Done(t, repo, "", "history", "B", "purged"), "again", "a purge stays recoverable")
	files := clitest.ReadText(t, clitest.ArchiveOf(t, s.Dir))
	assert.False(t, strings.Contains(files, "annika") || strings.Contains(files, "secret of purged"))
	assert.True(t, strings.Contains(files, "secret of held.deleted"))
}

func TestRefillBesideAServiceRespectsTheShredsOfADeletedBucket(t *testing.T) {
	s, _ := startChecking(t, func(context.Context, natskv.Peer, kv.Entry) (map[string][]string, error) { return nil, nil })
	clitest.Done(t, s.Dir, "", "add", "tenant")
	clitest.Done(t, s.Dir, "", "put", "tenant", "annika", "secret")
	clitest.Done(t, s.Dir, "", "put", "tenant", "bob", "good")
	archive := clitest.ArchiveOf(t, s.Dir)
	clitest.Succeeded(t, clitest.RunIn(t, s.Dir, "", "shred", "tenant", "annika", "--force"))
	require.NoError(t, s.DB.DeleteBucket(t.Context(), "tenant"))
	for range 2 {
		clitest.Succeeded(t, clitest.RunIn(t, s.Dir, "", "refill", archive, "tenant", "--force"))
		assert.Equal(t, "bob\n", clitest.Done(t, s.Dir, "", "ls", "tenant"))
	}
}

func TestTheMarkerOfAnExpiryIsNoPurge(t *testing.T) {
	dir, b := clitest.OpenB(t, kv.Config{Bucket: "B", LimitMarkerTTL: time.Hour})
	_, err := b.PutString(t.Context(), "a", "permanent")
	require.NoError(t, err)
	archive := clitest.ArchiveOf(t, dir)
	_, err = b.PutString(t.Context(), "a", "brief", kv.KeyTTL(time.Millisecond))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		e, err := b.Newest(t.Context(), "a")
		return err == nil && e.Operation == kv.Purge
	}, time.Minute, time.Millisecond)
	assert.Contains(t, clitest.Done(t, dir, "", "revert", "B", "--from", archive, "--dry-run"), "permanent")
}
