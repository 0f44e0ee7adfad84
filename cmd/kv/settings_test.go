package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
)

// config returns the configuration of a bucket as "kv info" reports it.
func (p *place) config(bucket string) kv.Config {
	var info bucketInfo
	require.NoError(p.t, json.Unmarshal([]byte(p.kv("info", bucket, "--json").out), &info))
	return info.Config
}

func TestEvictAndCompressOnServer(t *testing.T) {
	url, stop := serve(t, newDirectory(t).dir)
	defer stop()
	places := map[string]*place{
		"nats-server": newServer(t),
		"kv serve":    {flags: []string{"--server", url, "--timeout", "1m"}},
	}
	for name, p := range places {
		t.Run(name, func(t *testing.T) {
			p := p.in(t)
			add := strings.Fields("add B --history 2 --ttl 1h --max-bucket-size 1000 --metadata a=b --evict --compress")
			require.Contains(t, p.kv(add...).out, "When Full: evicts")
			p.kv(add...)
			require.Contains(t, p.try("add", "B", "--evict").err, "different configuration")
			require.Contains(t, p.try("add", "a.b", "--evict").err, "invalid bucket name")
			require.Contains(t, p.try("add", "C", "--evict", "--history", "65").err, "the maximum is 64")
			require.Contains(t, p.try("add", "C", "--evict", "--mirror", "B").err, "only after it is created")

			value := strings.Repeat("v", 400)
			for _, key := range []string{"a", "b", "c"} {
				p.kv("put", "B", key, value)
			}
			require.Contains(t, p.try("get", "B", "a").err, "key not found")

			p.kv("edit", "B", "--description", "edited")
			cfg := p.config("B")
			require.True(t, cfg.Evict && cfg.Compression)
			p.kv("edit", "B", "--no-evict", "--no-compress")
			cfg = p.config("B")
			require.False(t, cfg.Evict || cfg.Compression)
			require.Contains(t, p.try("put", "B", "d", value).err, "With --evict")

			require.Contains(t, p.try("edit", "B", "--evict", "--max-bucket-size", "500").err, "use --force")
			p.kv("edit", "B", "--evict")
			require.Contains(t, p.kv("edit", "B", "--max-bucket-size", "500").out, "Values Stored: 1")
		})
	}
}

// A server counts more bytes than a directory, so a full bucket does not fit there.
func TestImportReportsEviction(t *testing.T) {
	dir := newDirectory(t)
	dir.kv("add", "B", "--max-bucket-size", "100", "--evict")
	for _, key := range []string{"a", "b", "c", "d"} {
		dir.kv("put", "B", key, "value")
	}
	said := routes["export and import"](dir, newServer(t), "B")
	require.Contains(t, said, "the bucket has evicted 2 revisions")
}

// Earlier releases recorded compression and the discard policy without applying them.
func TestRecordedSettingsNeedTheirFlag(t *testing.T) {
	const otherSetting = `{"no_direct":true}`
	recorded := map[string]string{"natskv.compression": "s2", "natskv.stream": `{"no_direct":true,"discard_old":true}`}
	for flags, want := range map[string]kv.Config{
		"--history 2 --replicas 1": {Metadata: recorded},
		"--compress":               {Compression: true, Metadata: map[string]string{"natskv.stream": recorded["natskv.stream"]}},
		"--evict":                  {Evict: true, Metadata: map[string]string{"natskv.compression": "s2", "natskv.stream": otherSetting}},
		"--no-compress --no-evict": {Metadata: map[string]string{"natskv.stream": otherSetting}},
	} {
		t.Run(flags, func(t *testing.T) {
			dir := newDirectory(t)
			dir.withDB(func(db *kv.DB) error {
				_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", Metadata: recorded})
				return err
			})
			_, said := dir.backUp("B")
			require.NotContains(t, said, "the setting")

			dir.kv(strings.Fields("edit B " + flags)...)
			got := dir.config("B")
			require.Equal(t, want, kv.Config{Evict: got.Evict, Compression: got.Compression, Metadata: got.Metadata})
		})
	}
}
