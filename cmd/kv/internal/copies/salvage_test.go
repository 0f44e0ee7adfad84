package copies_test

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/internal/testkit/testsize"
)

// storeAfter returns the store of a server that has stopped after f.
func storeAfter(t *testing.T, f func(url string, js jetstream.JetStream)) string {
	dir := t.TempDir()
	server := clitest.StartNATSIn(t, dir, "")
	nc, err := nats.Connect(server.ClientURL(), nats.Timeout(clitest.Patience))
	require.NoError(t, err)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(clitest.Patience))
	require.NoError(t, err)
	f(server.ClientURL(), js)
	nc.Close()
	clitest.StopNATS(server)
	return clitest.CopyOfStore(t, dir)
}

// repaired repairs a store, and checks that it stays unchanged.
func repaired(t *testing.T, store string, flags ...string) (dir string, r clitest.Result) {
	before, err := clitest.DirectoryText(store)
	require.NoError(t, err)
	dir = t.TempDir()
	r = clitest.RunIn(t, store, "", append([]string{"repair", dir}, flags...)...)
	require.Equal(t, strings.Contains(r.Err, "the copy is written, but"), r.Status != 0, r.Err)
	if strings.Contains(r.Err, "the settings are lost") || strings.Contains(r.Err, "the history is now") {
		require.Contains(t, r.Err, "a bucket has lost settings")
	}
	after, err := clitest.DirectoryText(store)
	require.NoError(t, err)
	require.Equal(t, before, after)
	return dir, r
}

func bucketIn(t *testing.T, dir, name string) *kv.Bucket {
	db, err := kv.OpenReadOnly(dir)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, db.Close()) })
	b, err := db.Bucket(t.Context(), name)
	require.NoError(t, err)
	return b
}

// revisionsIn returns the lines in the export of bucket B.
func revisionsIn(t *testing.T, dir string) map[uint64]string {
	lines := map[uint64]string{}
	for line := range strings.Lines(clitest.Done(t, dir, "", "export", "B")) {
		var entry struct {
			Key      string
			Revision uint64
		}
		require.NoError(t, json.Unmarshal([]byte(line), &entry))
		if entry.Key != "" {
			lines[entry.Revision] = line
		}
	}
	return lines
}

// damaged returns a block with one random fault.
func damaged(random *rand.Rand, block []byte) []byte {
	const page = 4096
	block = bytes.Clone(block)
	at := random.IntN(len(block))
	switch random.IntN(4) {
	case 0:
		block[at] ^= 1 << random.IntN(8)
	case 1:
		start := at / page * page
		clear(block[start:min(start+page, len(block))])
	case 2:
		block = block[:at+1]
	case 3:
		block = append(block, block[at:]...)
	}
	return block
}

// untouchedIn returns the revisions whose records are the same in two versions of a block.
func untouchedIn(before, after []byte) (revisions []uint64) {
	const hasHeaders = 1 << 31
	for at := 0; at < len(before); {
		end := at + int(binary.LittleEndian.Uint32(before[at:])&^hasHeaders)
		if end <= len(after) && bytes.Equal(before[at:end], after[at:end]) {
			revisions = append(revisions, binary.LittleEndian.Uint64(before[at+4:]))
		}
		at = end
	}
	return revisions
}

func TestRepairKeepsEveryUntouchedRevisionAndInventsNone(t *testing.T) {
	t.Parallel()
	const writes = 200
	intact := storeAfter(t, func(_ string, js jetstream.JetStream) {
		// The size limit makes the blocks small.
		b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 5, MaxBytes: 120_000})
		require.NoError(t, err)
		for i := range writes {
			key := fmt.Sprint("key.", i%50)
			if i%7 == 0 {
				err = b.Delete(t.Context(), key)
			} else {
				_, err = b.PutString(t.Context(), key, strings.Repeat(fmt.Sprint(i, " "), i))
			}
			require.NoError(t, err)
		}
	})
	written := revisionsIn(t, intact)
	require.Len(t, written, writes)
	for seed := range testsize.Pick(30, 300) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(uint64(seed), 0))
			store := clitest.CopyOfStore(t, intact)
			stream := streamOf(store, "B")
			if wasKilled := seed%2 == 0; wasKilled {
				require.NoError(t, os.Remove(filepath.Join(stream, "msgs", "index.db")))
			}
			metadata := filepath.Join(stream, []string{"meta.inf", "meta.sum"}[random.IntN(2)])
			switch random.IntN(4) {
			case 0:
				require.NoError(t, os.Remove(metadata))
			case 1:
				require.NoError(t, os.WriteFile(metadata, damaged(random, []byte(clitest.ReadText(t, metadata))), 0o600))
			}
			blocks, err := filepath.Glob(filepath.Join(stream, "msgs", "*.blk"))
			require.NoError(t, err)
			require.Greater(t, len(blocks), 1)
			var untouched []uint64
			for _, name := range blocks {
				before := []byte(clitest.ReadText(t, name))
				after := before
				for range random.IntN(3) {
					after = damaged(random, after)
				}
				require.NoError(t, os.WriteFile(name, after, 0o600))
				untouched = append(untouched, untouchedIn(before, after)...)
			}
			dir, _ := repaired(t, store)
			got := revisionsIn(t, dir)
			for revision, line := range got {
				require.Equal(t, written[revision], line)
			}
			require.Empty(t, slices.DeleteFunc(untouched, func(revision uint64) bool { return got[revision] != "" }))
		})
	}
}

func TestErrorOfACorruptStoreGivesTheRepair(t *testing.T) {
	store := filepath.Join(t.TempDir(), "dead server")
	require.NoError(t, os.Rename(shopAndFlags(t), store))
	clitest.CorruptText(t, filepath.Join(streamOf(store, "shop"), "msgs", "*.blk"), "blackest")
	t.Chdir(t.TempDir())
	for _, target := range []string{"repaired", "repaired-2"} {
		advice := clitest.Recommended(clitest.RunIn(t, store, "", "ls").Err)
		require.Equal(t, [][]string{{"repair", "--dir", store, target}}, advice)
		r := clitest.RunIn(t, store, "", "repair", target, "--json")
		require.NotZero(t, r.Status)
		require.Contains(t, strings.Join(strings.Fields(r.Out), ""), `"lost":[{"first":2,"last":2}]`)
		require.Contains(t, r.Err, "older value")
		require.Equal(t, "green", clitest.Done(t, target, "", "get", "shop", "tea", "--raw"))
		require.Equal(t, "flags\nshop\n", clitest.Done(t, target, "", "ls", "--names"))
	}
	require.Contains(t, clitest.RunIn(t, store, "", "repair", filepath.Join(store, "new")).Err, "inside")

	require.NoError(t, os.WriteFile(filepath.Join(streamOf(store, "flags"), "meta.key"), nil, 0o600))
	r := clitest.RunIn(t, store, "", "repair", "partial")
	require.Equal(t, cli.StatusFailed, r.Status)
	require.Contains(t, r.Err, "encrypted")
	require.NotContains(t, r.Err, "kv repair")
	require.Equal(t, "shop\n", clitest.Done(t, "partial", "", "ls", "--names"))
}

func TestRepairRecoversOrAssumesTheSettings(t *testing.T) {
	t.Parallel()
	intact := shopAndFlags(t)
	for name, c := range map[string]struct {
		file, old, new string
		history        int
		said           string
	}{
		"checksum":    {"meta.sum", "", "0", 5, "kept the settings"},
		"flipped bit": {"meta.inf", `"max_age":0`, `"max_age":1`, 5, "corrected"},
		"name":        {"meta.inf", "KV_shop", "KV_ship", 64, "assumed"},
		"syntax":      {"meta.inf", "{", "", 64, "assumed"},
	} {
		t.Run(name, func(t *testing.T) {
			store := clitest.CopyOfStore(t, intact)
			file := filepath.Join(streamOf(store, "shop"), c.file)
			require.NoError(t, os.WriteFile(file, []byte(strings.Replace(clitest.ReadText(t, file), c.old, c.new, 1)), 0o600))
			require.Contains(t, clitest.RunIn(t, store, "", "ls").Err, "kv repair")
			dir, r := repaired(t, store)
			require.Contains(t, r.Out+r.Err, c.said)
			require.EqualValues(t, c.history, bucketIn(t, dir, "shop").Config().History)
			require.Equal(t, "milk\ntea\n", clitest.Done(t, dir, "", "ls", "shop"))
		})
	}
}

func TestRepairFitsAStreamToABucket(t *testing.T) {
	t.Parallel()
	store := storeAfter(t, func(_ string, js jetstream.JetStream) {
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: "KV_B", Subjects: []string{"$KV.B.>"}, MaxMsgsPerSubject: 100, MaxAge: time.Hour, AllowMsgTTL: true,
		})
		require.NoError(t, err)
		publish := func(key string, header nats.Header) {
			_, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "$KV.B." + key, Header: header})
			require.NoError(t, err)
		}
		for range 70 {
			publish("busy", nil)
		}
		publish("forever", nats.Header{"Nats-TTL": {"never"}})
		publish("purged", nil)
		publish("purged", nats.Header{"KV-Operation": {"PURGE"}})
		publish("literal.*", nil)
	})
	require.Contains(t, clitest.RunIn(t, store, "", "ls").Err, "kv repair")
	dir, r := repaired(t, store)
	require.Contains(t, r.Err, "the history is now 64")
	require.Contains(t, r.Err, "removed the bucket's TTL of 1h")
	require.Contains(t, r.Out, "invalid key")
	require.NotContains(t, r.Err, "clean stop")
	require.Len(t, revisionsIn(t, dir), 64+2)
	b := bucketIn(t, dir, "B")
	busy, err := b.Get(t.Context(), "busy")
	require.NoError(t, err)
	require.EqualValues(t, 70, busy.Revision)
	require.Equal(t, time.Hour, busy.Expires.Sub(busy.Created))
	forever, err := b.Get(t.Context(), "forever")
	require.NoError(t, err)
	require.Zero(t, forever.Expires)
}

// A server that is killed leaves the index that it wrote up to two minutes earlier.
func TestRepairReportsALostEndAfterAStaleIndex(t *testing.T) {
	t.Parallel()
	intact := t.TempDir()
	var indexes []string
	for _, lines := range [][]string{{"add B", "put B a first"}, {"put B b second", "put B c third"}} {
		server := clitest.StartNATSIn(t, intact, "")
		clitest.MustRunOn(t, server.ClientURL(), lines...)
		clitest.StopNATS(server)
		indexes = append(indexes, clitest.ReadText(t, filepath.Join(streamOf(intact, "B"), "msgs", "index.db")))
	}
	for name, tail := range map[string]string{"torn": "", "overwritten": strings.Repeat("?", 100)} {
		store := clitest.CopyOfStore(t, intact)
		files := filepath.Join(streamOf(store, "B"), "msgs")
		front, _, _ := strings.Cut(clitest.ReadText(t, filepath.Join(files, "1.blk")), "second")
		require.NoError(t, os.WriteFile(filepath.Join(files, "1.blk"), []byte(front+tail), 0o600))
		require.NoError(t, os.WriteFile(filepath.Join(files, "index.db"), []byte(indexes[0]), 0o600))
		_, r := repaired(t, store)
		require.Contains(t, r.Out, "2 and later", name)
	}
}

func TestRepairWithoutSettingsNeedsTheNameOfTheStream(t *testing.T) {
	t.Parallel()
	intact := shopAndFlags(t)
	for _, name := range []string{"copy", "KV_shop_copy"} {
		stream := filepath.Join(t.TempDir(), name)
		require.NoError(t, os.CopyFS(stream, os.DirFS(streamOf(intact, "shop"))))
		require.NoError(t, os.Truncate(filepath.Join(stream, "meta.inf"), 0))
		r := clitest.RunIn(t, stream, "", "repair", t.TempDir())
		require.Equal(t, cli.StatusFailed, r.Status)
		require.Contains(t, r.Err, "original name")
	}
}
