package main

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/natskv"
)

// newOwnServer returns a place that is served by "kv serve".
func newOwnServer(t *testing.T) *place {
	url, _ := serve(t, t.TempDir())
	return &place{t: t, flags: []string{"--server", url, "--timeout", "1m"}}
}

// A bucket returns from a server with the same export, except for a header of the protocol.
func TestMoveInAndOut(t *testing.T) {
	for name, server := range map[string]*place{"nats-server": newServer(t), "kv serve": newOwnServer(t)} {
		t.Run(name, func(t *testing.T) {
			server, origin, back := server.in(t), withEntries(t), newDirectory(t)
			origin.kv("edit", "B", "--delete-marker-ttl", "5h", "--max-value-size", "5000", "--ttl", "200h")
			assert.Contains(t, server.kv("import", "B", "--from-dir", origin.dir).err, "the setting allow_atomic from none to true")
			exported := server.kv("export", "B", "--to-dir", back.dir)
			assert.Contains(t, exported.out, "Directory: "+back.dir)
			assert.NotContains(t, exported.err, "max_msg_size")
			assert.NotContains(t, exported.err, "metadata")
			want := strings.Replace(origin.kv("export", "B").out, `"headers":{"Nats-Msg-Id":["7"]},`, "", 1)
			assert.Equal(t, want, back.kv("export", "B").out)

			history := origin.history("headers")
			server.kv("update", "B", "headers", "new", fmt.Sprint(history[len(history)-1].Revision))

			for _, args := range [][]string{{"import", "B", "--from-dir", origin.dir}, {"export", "B", "--to-dir", back.dir}} {
				r := server.try(args...)
				assert.NotZero(t, r.status)
				assert.Contains(t, r.err, kv.ErrBucketExists.Error())
			}
			assert.Equal(t, "new", server.kv("get", "B", "headers", "--raw").out)
			assert.Equal(t, want, back.kv("export", "B").out)
		})
	}
}

func TestMoveToDirectoryUsesTemporaryFiles(t *testing.T) {
	server, first, second, temporary := newServer(t), newDirectory(t), newDirectory(t), t.TempDir()
	server.kv("add", "B")
	server.kv("put", "B", "color", "red")
	t.Setenv("TMPDIR", temporary)
	t.Setenv("TMP", temporary)
	assert.NotContains(t, server.kv("export", "B", "--to-dir", first.dir).err, "held in memory")
	require.NoError(t, os.Remove(temporary), "it is empty again")

	assert.Contains(t, server.kv("export", "B", "--to-dir", second.dir).err, "held in memory")
	assert.Equal(t, "red", second.kv("get", "B", "color", "--raw").out)
}

func TestMovePreservesOrReportsStream(t *testing.T) {
	t.Parallel()
	first, second := newServer(t), newServer(t)
	for name, row := range streamRows {
		t.Run(name, func(t *testing.T) {
			bucket := newBucketName()
			origin, dir, server := first.in(t), newDirectory(t), second.in(t)
			stream := asObject(t, natskv.StreamOfConfig(kv.Config{Bucket: bucket, History: 1, MaxBytes: -1}))
			fields := strings.Trim(fmt.Sprintf("%q: %s,%s", name, row.value, row.needs), ",")
			maps.Copy(stream, decodeObject(t, "{"+strings.ReplaceAll(fields, "BUCKET", bucket)+"}"))
			origin.request("CREATE", bucket, stream)
			origin.kv("put", bucket, "color", "red")
			want := origin.settings(bucket)
			r := origin.try("export", bucket, "--to-dir", dir.dir)
			if name == "mirror" {
				require.Contains(t, r.err, "it is a mirror")
				return
			}
			require.Zero(t, r.status, r.err)

			said := r.err + server.kv("import", bucket, "--from-dir", dir.dir).err
			require.Equal(t, "red", server.kv("get", bucket, "color", "--raw").out)
			for _, changed := range changedSettings(want, server.settings(bucket)) {
				assert.Contains(t, said, "the setting "+changed+" from")
				forOpenCluster := []string{"allow_atomic", "allow_msg_ttl", "allow_direct", "max_msg_size", "metadata"}
				assert.True(t, row.serverOnly || slices.Contains(forOpenCluster, changed), changed)
			}
		})
	}
}

func TestMoveMistakes(t *testing.T) {
	server, origin, missing := newOwnServer(t), withEntries(t), newDirectory(t).dir
	for want, r := range map[string]result{
		"--from-dir needs a server":     origin.try("import", "B", "--from-dir", origin.dir),
		"--to-dir needs a server":       origin.try("export", "B", "--to-dir", missing),
		"the bucket to move is missing": server.try("import", "--from-dir", origin.dir),
		"--replicas needs --from-dir":   server.try("import", "file", "--replicas", "3"),
		"replicas > 1 not supported":    server.try("import", "B", "--from-dir", origin.dir, "--replicas", "3"),
		"one argument too many":         server.try("export", "B", "file", "--to-dir", missing),
		"does not exist":                server.try("import", "B", "--from-dir", missing),
		"not found in " + origin.dir:    server.try("import", "other", "--from-dir", origin.dir),
		"There are no buckets yet":      server.try("export", "B", "--to-dir", missing),
	} {
		assert.NotZero(t, r.status, want)
		assert.Contains(t, r.err, want)
	}
	assert.NoDirExists(t, missing)
}

func TestMoveShowsProgress(t *testing.T) {
	server, origin := newOwnServer(t), withEntries(t)
	for bar, args := range [][]string{{"import", "B", "--from-dir", origin.dir}, {"export", "B", "--to-dir", newDirectory(t).dir}} {
		var err strings.Builder
		screen := &ui.Screen{In: strings.NewReader(""), Out: bufio.NewWriter(io.Discard), Err: &err, ErrTerminal: true}
		require.Zero(t, run(t.Context(), append(args, server.flags...), screen), err.String())
		assert.Contains(t, err.String(), []string{"move", "download"}[bar])
	}
}
