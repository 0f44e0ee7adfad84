package loading

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
)

// threeBuckets returns a directory with the buckets A, B and an empty C.
func threeBuckets(t *testing.T) *clitest.Place {
	origin := clitest.NewDirectory(t)
	for _, step := range []string{"add A", "put A k 1", "add B", "put B first 1", "put B k 2", "put B last 3", "add C"} {
		origin.Step(step)
	}
	return origin
}

func TestMoveAllContinues(t *testing.T) {
	t.Parallel()
	origin := threeBuckets(t)
	for source, server := range map[string]*clitest.Place{origin.Dir: clitest.NewOwnServer(t), clitest.ArchiveOf(t, origin.Dir): clitest.NewServer(t)} {
		server.KV("import", "B", "--from-dir", source)
		said := server.KV("import", "--from-dir", source).Err
		assert.Regexp(t, "(?s)Moved bucket A.*Skipped bucket B.*Moved bucket C", said)
		assert.NotContains(t, said, "fewer than three")
		again := server.KV("import", "--from-dir", source, "--json")
		assert.Equal(t, 3, strings.Count(again.Err, "Skipped"))
		assert.Equal(t, 3, strings.Count(again.Out, `"bucket"`))
	}
}

func TestMoveAllChecksEveryNameFirst(t *testing.T) {
	t.Parallel()
	origin, server := threeBuckets(t), clitest.NewServer(t)
	move := func() { server.KV("import", "B", "--from-dir", origin.Dir) }
	for name, prepare := range map[string]func(){
		"the same revisions at other times": func() {
			for _, step := range []string{"add B", "put B first 1", "put B k 2", "put B last 3"} {
				server.Step(step)
			}
		},
		"empty":   func() { server.Step("add B") },
		"written": func() { move(); server.Step("put B k 2") },
		"purged": func() {
			move()
			require.NoError(t, server.Stream().Purge(t.Context(), jetstream.WithPurgeSubject("$KV.B.k")))
		},
		"a draft": func() {
			_, err := server.JetStream().CreateStream(t.Context(), jetstream.StreamConfig{Name: "KV_B", Metadata: map[string]string{"revkv.moving": "1"}})
			require.NoError(t, err)
		},
	} {
		prepare()
		r := server.Try("import", "--from-dir", origin.Dir)
		assert.Equal(t, cli.StatusConflict, r.Status, name)
		assert.Equal(t, cli.StatusNotFound, server.Try("info", "A").Status, name)
		advice := clitest.Recommended(r.Err)
		require.Len(t, advice, 1, r.Err)
		server.KV(advice[0]...)
	}
	server.KV("import", "--from-dir", origin.Dir)
}

func TestMoveAllSkipsABucketWhoseKeysExpire(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"", " --marker-ttl 1h"} {
		origin, server := clitest.NewDirectory(t), clitest.NewServer(t)
		origin.Step("add B" + flags)
		origin.Step("put B stays 1")
		origin.Step("put B a 1 --ttl 1s")
		archive := clitest.ArchiveOf(t, origin.Dir)
		server.KV("import", "--from-dir", archive)
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			_, err := server.Stream().GetMsg(t.Context(), 2)
			assert.ErrorIs(c, err, jetstream.ErrMsgNotFound)
		}, clitest.Patience, 200*time.Millisecond)
		assert.Contains(t, server.KV("import", "--from-dir", archive).Err, "Skipped bucket B")
	}
}

func TestMoveAllDoesNotSkipABucketWithPurgedHistory(t *testing.T) {
	t.Parallel()
	origin, server := clitest.NewDirectory(t), clitest.NewServer(t)
	for _, step := range []string{"add B --history 5", "put B k 1", "put B k 2"} {
		origin.Step(step)
	}
	server.KV("import", "--from-dir", origin.Dir)
	require.NoError(t, server.Stream().Purge(t.Context(), jetstream.WithPurgeKeep(1)))
	assert.Equal(t, cli.StatusConflict, server.Try("import", "--from-dir", origin.Dir).Status)
}

func TestMoveAllContinuesAfterARejectedBucket(t *testing.T) {
	t.Parallel()
	origin, server := threeBuckets(t), clitest.NewServer(t)
	origin.Step("put A large < " + strings.Repeat("x", 2<<20))
	r := server.Try("import", "--from-dir", origin.Dir)
	assert.Equal(t, cli.StatusFailed, r.Status)
	assert.Contains(t, r.Err, "failed for 1 of 3 buckets")
	assert.Equal(t, "2", server.KV("get", "B", "k", "--raw").Out)
}

func TestImportThatIsRejectedHalfwayNamesItsRemains(t *testing.T) {
	t.Parallel()
	origin := clitest.NewDirectory(t)
	origin.Step("add B")
	for _, key := range []string{"a", "b", "c"} {
		origin.KV("put", "B", key, strings.Repeat("x", 40_000))
	}
	url := clitest.StartNATS(t, "accounts { A { jetstream { max_file: 100000, max_mem: 0 }, users: [{user: a, password: a}] } }\nno_auth_user: a").ClientURL()
	r := clitest.RunOn(t, url, origin.KV("export", "B").Out, "import", "--timeout", "1m")
	require.Contains(t, r.Err, "Bucket B is incomplete")
	advice := clitest.Recommended(r.Err)
	clitest.Succeeded(t, clitest.RunWith(t, advice[len(advice)-1], ""))
	assert.Equal(t, cli.StatusNotFound, clitest.RunOn(t, url, "", "info", "B", "--timeout", "1m").Status)
}

func TestMoveSaysFirstThatTheKeyDoesNotProtectTheServer(t *testing.T) {
	t.Parallel()
	const note = "does not protect the data on the server"
	key := clitest.TempFile(t, "key", strings.Repeat("0123456789abcdef", 4))
	plain, encrypted := threeBuckets(t), clitest.NewDirectory(t)
	encrypted.KV("add", "Secret", "--key-file", key)
	server := clitest.NewServer(t)
	assert.NotContains(t, server.KV("import", "--from-dir", plain.Dir, "--key-file", key).Err, note)
	assert.Regexp(t, "(?s)"+note+".*Moved bucket Secret", server.KV("import", "--from-dir", encrypted.Dir, "--key-file", key).Err)
}
