package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/bucketinfo"
	"github.com/revkv/kv/cmd/kv/internal/clitest"
	"github.com/revkv/kv/cmd/kv/internal/copies"
	"github.com/revkv/kv/natskv"
)

// The tests in this file take every setting of a bucket through every route. A setting arrives
// unchanged, unless its row says that it is reported: then a message must name it.

// configRows has a value other than the default for each field of kv.Config.
var configRows = map[string]struct {
	value     any
	localOnly bool // a server has no such setting
}{
	"Description":     {value: "two words"},
	"History":         {value: uint8(7)},
	"MaxValueSize":    {value: int32(5000)},
	"MaxBytes":        {value: int64(1 << 20)},
	"TTL":             {value: 90 * time.Hour},
	"LimitMarkerTTL":  {value: 3 * time.Second},
	"DeleteMarkerTTL": {value: 5 * time.Hour, localOnly: true},
	"Metadata":        {value: map[string]string{"team": "blue"}},
	"Evict":           {value: true},
	"Compression":     {value: true},
}

// streamRows has a value other than the default for each setting of a stream, in JSON.
var streamRows = map[string]struct {
	value      string
	needs      string // other settings that this one requires
	hasField   bool   // configRows has it too
	serverOnly bool   // a directory cannot record it
}{
	"description":               {value: `"two words"`, hasField: true},
	"subjects":                  {value: `["$KV.BUCKET.*"]`},
	"max_msgs_per_subject":      {value: `7`, hasField: true},
	"max_msg_size":              {value: `5000`, hasField: true},
	"max_bytes":                 {value: `1048576`, hasField: true},
	"max_age":                   {value: `324000000000000001`, hasField: true},
	"subject_delete_marker_ttl": {value: `3000000000`, needs: `"allow_msg_ttl": true`, hasField: true},
	"metadata":                  {value: `{"team": "blue"}`, hasField: true},
	"storage":                   {value: `"memory"`},
	"compression":               {value: `"s2"`, hasField: true},
	"placement":                 {value: `{"tags": ["ssd"]}`},
	"republish":                 {value: `{"src": ">", "dest": "changes.>"}`},
	"discard":                   {value: `"old"`, needs: `"max_bytes": 1048576`, hasField: true},
	"duplicate_window":          {value: `3600000000000`},
	"deny_delete":               {value: `false`},
	"deny_purge":                {value: `true`, needs: `"allow_rollup_hdrs": false`},
	"allow_rollup_hdrs":         {value: `false`},
	"allow_direct":              {value: `false`},
	"allow_msg_ttl":             {value: `true`},
	"allow_atomic":              {value: `true`},
	"max_msgs":                  {value: `1000`, serverOnly: true},
	"max_consumers":             {value: `50`, serverOnly: true},
	"discard_new_per_subject":   {value: `true`, serverOnly: true},
	"first_seq":                 {value: `100`, serverOnly: true},
	"consumer_limits":           {value: `{"inactive_threshold": 3600000000000}`, serverOnly: true},
	"subject_transform":         {value: `{"src": "$KV.BUCKET.old", "dest": "$KV.BUCKET.new"}`, serverOnly: true},
	"sources":                   {value: `[{"name": "KV_other"}]`, serverOnly: true},
	"persist_mode":              {value: `"async"`, serverOnly: true},
	"allow_batched":             {value: `true`, serverOnly: true},
	"allow_msg_schedules":       {value: `true`, needs: `"discard": "old"`, serverOnly: true},
}

// streamSettingsWithoutRow says why a setting of a stream has no row.
var streamSettingsWithoutRow = map[string]string{
	"name":              "it is the name of the bucket",
	"num_replicas":      "it needs a cluster: see TestReplicasArePreservedOrReported",
	"mirror":            "it excludes subjects: see TestMirrorIsPreservedOrReported",
	"mirror_direct":     "it needs a mirror",
	"sealed":            "a stream cannot be created with it, or changed afterwards",
	"retention":         "another policy removes values once they are read",
	"no_ack":            "no write of a client succeeds",
	"allow_msg_counter": "the values of a counter cannot be written",
	"template_owner":    "servers no longer have it",
}

// editFlags has an argument for each flag of "kv edit", and the settings that the flag may change.
var editFlags = map[string]struct{ argument, changes string }{
	"description":           {"edited", "description"},
	"history":               {"9", "history max_msgs_per_subject"},
	"ttl":                   {"100h", "ttl max_age"},
	"max-value-size":        {"6000", "max_value_size max_msg_size"},
	"max-bucket-size":       {"2MiB", "max_bytes"},
	"metadata":              {"tier=2", "metadata"},
	"marker-ttl":            {"4s", "limit_marker_ttl subject_delete_marker_ttl allow_msg_ttl"},
	"delete-marker-ttl":     {"0", "delete_marker_ttl"},
	"replicas":              {"1", ""},
	"compress":              {"true", "compression"},
	"no-compress":           {"true", "compression"},
	"evict":                 {"true", "evict discard"},
	"no-evict":              {"true", "evict discard"},
	"cluster":               {"east", "placement"},
	"tags":                  {"fast", "placement"},
	"republish-destination": {"edits.>", "republish"},
	"republish-source":      {">", "republish"},
	"republish-headers":     {"true", "republish"},
	"transactions":          {"false", ""}, // see TestBucketIsPreparedForTransactions
	"force":                 {"true", ""},
	"json":                  {"true", ""},
}

// editConflicts has the flags that a server rejects for a stream with another setting.
var editConflicts = map[string]struct{ setting, message string }{
	"marker-ttl": {"deny_purge", "purge permission"},
	"evict":      {"discard_new_per_subject", "requires discard new"},
	"no-evict":   {"allow_msg_schedules", "cannot use discard new"},
}

func jsonName(field reflect.StructField) string {
	name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
	return name
}

func TestEverySettingHasRow(t *testing.T) {
	for field := range reflect.TypeFor[kv.Config]().Fields() {
		_, hasRow := configRows[field.Name]
		assert.True(t, hasRow || field.Name == "Bucket", "add kv.Config.%s to configRows", field.Name)
	}
	for field := range reflect.TypeFor[jetstream.StreamConfig]().Fields() {
		name := jsonName(field)
		_, hasRow := streamRows[name]
		assert.True(t, hasRow || streamSettingsWithoutRow[name] != "", "add %s to streamRows", name)
	}
	edit, _, err := program.Tree().Find([]string{"edit"})
	require.NoError(t, err)
	edit.LocalFlags().VisitAll(func(f *pflag.Flag) { assert.Contains(t, editFlags, f.Name) })
}

// changedSettings returns the names of the settings that differ.
func changedSettings(before, after map[string]any) (names []string) {
	all := maps.Clone(before)
	maps.Copy(all, after)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if !reflect.DeepEqual(before[name], after[name]) {
			names = append(names, name)
		}
	}
	return names
}

// checkEdits checks that each flag of "kv edit" changes only its own settings, or reports others.
func checkEdits(t *testing.T, p *clitest.Place, bucket string) {
	needsServer := []string{"cluster", "tags", "republish-destination", "republish-source", "republish-headers"}
	before := p.Settings(bucket)
	for _, flag := range slices.Sorted(maps.Keys(editFlags)) {
		r := p.Try("edit", bucket, "--"+flag+"="+editFlags[flag].argument)
		after := p.Settings(bucket)
		changed := changedSettings(before, after)
		before = after
		if conflict, ok := editConflicts[flag]; ok && p.Conn != nil && after[conflict.setting] == true {
			require.Contains(t, r.Err, conflict.message)
			require.Empty(t, changed, flag)
			continue
		}
		if p.Conn == nil && slices.Contains(needsServer, flag) {
			require.Contains(t, r.Err, "need a", flag)
			require.Empty(t, changed, flag)
			continue
		}
		require.Zero(t, r.Status, "--%s: %s", flag, r.Err)
		for _, name := range changed {
			if !slices.Contains(strings.Fields(editFlags[flag].changes), name) {
				assert.Contains(t, r.Err, "the setting "+name+" from", "--%s", flag)
			}
		}
	}
	assert.Equal(t, "edited", before["description"])
	assert.Equal(t, json.Number("9"), before["max_msgs_per_subject"])
	assert.Equal(t, map[string]any{"tier": "2"}, before["metadata"])
}

func TestConfigIsPreservedOrReported(t *testing.T) {
	t.Parallel()
	server := clitest.NewServer(t)
	for name, row := range configRows {
		t.Run(name, func(t *testing.T) {
			field, _ := reflect.TypeFor[kv.Config]().FieldByName(name)
			cfg := kv.Config{Bucket: clitest.NewBucketName()}
			reflect.ValueOf(&cfg).Elem().FieldByName(name).Set(reflect.ValueOf(row.value))
			origin, server := clitest.NewDirectory(t), server.In(t)
			origin.WithDB(func(db *kv.DB) error {
				_, err := db.CreateBucket(t.Context(), cfg)
				return err
			})
			origin.KV("put", cfg.Bucket, "color", "red")
			want := origin.Settings(cfg.Bucket)

			copied := clitest.NewDirectory(t)
			clitest.Routes["export and import"](origin, copied, cfg.Bucket)
			require.Equal(t, want, copied.Settings(cfg.Bucket), "between directories")

			for route, move := range clitest.Routes {
				if row.localOnly && route == "export and import" {
					r := server.Try("import", clitest.TempFile(t, "export.jsonl", origin.KV("export", cfg.Bucket).Out))
					require.Contains(t, r.Err, "unsupported operation")
					continue
				}
				back := clitest.NewDirectory(t)
				said := move(origin, server, cfg.Bucket) + move(server, back, cfg.Bucket)
				server.KV("del", cfg.Bucket, "-f")
				changed := changedSettings(want, back.Settings(cfg.Bucket))
				if row.localOnly {
					require.Equal(t, []string{jsonName(field)}, changed, route)
					require.Contains(t, said, "the setting "+jsonName(field)+" from", route)
					continue
				}
				require.Empty(t, changed, route)
				require.NotContains(t, said, "the setting", route)
			}
			checkEdits(t, origin, cfg.Bucket)
		})
	}
}

func TestStreamIsPreservedOrReported(t *testing.T) {
	t.Parallel()
	first, second := clitest.NewServer(t), clitest.NewServer(t)
	for name, row := range streamRows {
		t.Run(name, func(t *testing.T) {
			bucket := clitest.NewBucketName()
			origin, server := first.In(t), second.In(t)
			stream := clitest.AsObject(t, natskv.StreamOfConfig(kv.Config{Bucket: bucket, History: 1, MaxBytes: -1}))
			fields := strings.Trim(fmt.Sprintf("%q: %s,%s", name, row.value, row.needs), ",")
			maps.Copy(stream, clitest.DecodeObject(t, "{"+strings.ReplaceAll(fields, "BUCKET", bucket)+"}"))
			origin.Request("CREATE", bucket, stream)
			origin.KV("put", bucket, "color", "red")
			want := origin.Settings(bucket)

			var dir *clitest.Place
			for route, move := range clitest.Routes {
				dir = clitest.NewDirectory(t)
				said := move(origin, dir, bucket)
				updateBucket(dir, bucket)
				said += move(dir, server, bucket)
				changed := changedSettings(want, server.Settings(bucket))
				require.Equal(t, "red", server.KV("get", bucket, "color", "--raw").Out, route)
				server.KV("del", bucket, "-f")
				if row.serverOnly {
					require.Equal(t, []string{name}, changed, route)
					require.Contains(t, said, "the setting "+name+" from", route)
					continue
				}
				require.Empty(t, changed, route)
				require.NotContains(t, said, "the setting", route)
			}
			checkEdits(t, origin, bucket)
			if !row.serverOnly && !row.hasField {
				checkEdits(t, dir, bucket)
			}
			origin.KV("del", bucket, "-f")
		})
	}
}

// updateBucket changes a setting and changes it back, as a Go program does.
func updateBucket(p *clitest.Place, bucket string) {
	p.WithDB(func(db *kv.DB) error {
		b, err := db.Bucket(p.T.Context(), bucket)
		for _, step := range []int{1, -1} {
			if err != nil {
				return err
			}
			cfg := b.Config()
			cfg.History = uint8(int(cfg.History) + step)
			b, err = db.UpdateBucket(p.T.Context(), cfg)
		}
		return err
	})
}

func TestReplicasArePreservedOrReported(t *testing.T) {
	origin := clitest.NewDirectory(t)
	origin.KV("add", "B")
	backup, _ := origin.BackUp("B")
	description := filepath.Join(backup, "backup.json")
	text, err := os.ReadFile(description)
	require.NoError(t, err)
	edited := strings.NewReplacer(`"num_replicas": 1`, `"num_replicas": 3, "setting_of_newer_server": 5`).Replace(string(text))
	require.NoError(t, os.WriteFile(description, []byte(edited), 0o600))

	work := clitest.NewDirectory(t)
	said := work.Restore("B", backup)
	require.Contains(t, said, "the setting setting_of_newer_server from 5 to none")
	require.Contains(t, said, "the backup has 3 replicas")
	work.KV("add", "B") // the configuration is the same
	again, _ := work.BackUp("B")
	written, err := copies.ReadDescription(again)
	require.NoError(t, err)
	require.Equal(t, 1, written.Replicas(), "a single server can restore it")

	said = clitest.NewServer(t).KV("import", backup).Err
	require.Contains(t, said, "the import changes the setting num_replicas from 3 to 1")
}

func TestMirrorIsPreservedOrReported(t *testing.T) {
	server := clitest.NewServer(t)
	server.KV("add", "Origin")
	server.KV("add", "B", "--mirror", "Origin")
	before := server.Settings("B")
	require.NotNil(t, before["mirror"])
	server.KV("edit", "B", "--description", "edited")
	require.Equal(t, []string{"description"}, changedSettings(before, server.Settings("B")))
	for route, move := range clitest.Routes {
		require.Contains(t, move(server, clitest.NewDirectory(t), "B"), "the setting mirror from", route)
	}
}

// A TTL can require a shorter duplicate window, and a backup can require higher limits.
func TestForcedChangesAreReported(t *testing.T) {
	server := clitest.NewServer(t)
	server.KV("add", "B")
	require.Contains(t, server.KV("edit", "B", "--ttl", "30s").Err, "the setting duplicate_window from 2m0s to 30s")
	server.KV("edit", "B", "--ttl", "1h")
	server.KV("add", "B", "--ttl", "1h") // it has the configuration that programs request

	dir := clitest.NewDirectory(t)
	dir.KV("add", "C", "--max-bucket-size", "10")
	dir.KV("put", "C", "a", "1", "--ttl", "1h")
	_, said := dir.BackUp("C")
	require.Contains(t, said, "the setting max_bytes from 10 to")
	require.Contains(t, said, "the setting allow_msg_ttl from none to true")
}

// A copy under another name must not publish to the subscribers of the original.
func TestCopyDoesNotRepublish(t *testing.T) {
	server := clitest.NewServer(t)
	server.KV("add", "B", "--republish-destination", "changes.>", "--storage", "memory")
	server.KV("put", "B", "color", "red")
	file := clitest.TempFile(t, "export.jsonl", server.KV("export", "B").Out)
	server.KV("del", "B", "-f")
	changes, err := server.Conn.SubscribeSync("changes.>")
	require.NoError(t, err)
	require.NoError(t, server.Conn.Flush())

	require.Contains(t, server.KV("import", file, "--as", "Copy").Err, "the setting republish from")
	require.Equal(t, "memory", server.Settings("Copy")["storage"])
	server.KV("import", file)
	server.KV("put", "B", "color", "blue")
	first, err := changes.NextMsg(time.Minute)
	require.NoError(t, err)
	require.Equal(t, "blue", string(first.Data))
}

// A server counts more bytes than a directory, so a full bucket does not fit there.
func TestImportReportsEviction(t *testing.T) {
	dir := clitest.NewDirectory(t)
	dir.KV("add", "B", "--max-bucket-size", "100", "--evict")
	for _, key := range []string{"a", "b", "c", "d"} {
		dir.KV("put", "B", key, "value")
	}
	said := clitest.Routes["export and import"](dir, clitest.NewServer(t), "B")
	require.Contains(t, said, "the bucket has evicted 2 revisions")
}

func TestMovePreservesOrReportsStream(t *testing.T) {
	t.Parallel()
	first, second := clitest.NewServer(t), clitest.NewServer(t)
	for name, row := range streamRows {
		t.Run(name, func(t *testing.T) {
			bucket := clitest.NewBucketName()
			origin, dir, server := first.In(t), clitest.NewDirectory(t), second.In(t)
			stream := clitest.AsObject(t, natskv.StreamOfConfig(kv.Config{Bucket: bucket, History: 1, MaxBytes: -1}))
			fields := strings.Trim(fmt.Sprintf("%q: %s,%s", name, row.value, row.needs), ",")
			maps.Copy(stream, clitest.DecodeObject(t, "{"+strings.ReplaceAll(fields, "BUCKET", bucket)+"}"))
			origin.Request("CREATE", bucket, stream)
			origin.KV("put", bucket, "color", "red")
			want := origin.Settings(bucket)
			r := origin.Try("export", bucket, "--to-dir", dir.Dir)
			if name == "mirror" {
				require.Contains(t, r.Err, "it is a mirror")
				return
			}
			require.Zero(t, r.Status, r.Err)

			said := r.Err + server.KV("import", bucket, "--from-dir", dir.Dir).Err
			require.Equal(t, "red", server.KV("get", bucket, "color", "--raw").Out)
			for _, changed := range changedSettings(want, server.Settings(bucket)) {
				note := "the setting " + changed + " from"
				if changed == "allow_atomic" || changed == "allow_msg_ttl" {
					note = "to allow transactions and TTLs"
				}
				assert.Contains(t, said, note)
				forOpenCluster := []string{"allow_atomic", "allow_msg_ttl", "allow_direct", "max_msg_size", "metadata"}
				assert.True(t, row.serverOnly || slices.Contains(forOpenCluster, changed), changed)
			}
		})
	}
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
			dir := clitest.NewDirectory(t)
			dir.WithDB(func(db *kv.DB) error {
				_, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "B", Metadata: recorded})
				return err
			})
			_, said := dir.BackUp("B")
			require.NotContains(t, said, "the setting")

			dir.KV(strings.Fields("edit B " + flags)...)
			got := configOf(dir, "B")
			require.Equal(t, want, kv.Config{Evict: got.Evict, Compression: got.Compression, Metadata: got.Metadata})
		})
	}
}

func TestEvictAndCompressOnServer(t *testing.T) {
	url, stop := clitest.Serve(t, clitest.NewDirectory(t).Dir)
	defer stop()
	places := map[string]*clitest.Place{
		"nats-server": clitest.NewServer(t),
		"kv serve":    {Flags: []string{"--server", url, "--timeout", "1m"}},
	}
	for name, p := range places {
		t.Run(name, func(t *testing.T) {
			p := p.In(t)
			add := strings.Fields("add B --history 2 --ttl 1h --max-bucket-size 1000 --metadata a=b --evict --compress")
			require.Contains(t, p.KV(add...).Out, "When Full: evicts")
			p.KV(add...)
			require.Contains(t, p.Try("add", "B", "--evict").Err, "different configuration")
			require.Contains(t, p.Try("add", "a.b", "--evict").Err, "invalid bucket name")
			require.Contains(t, p.Try("add", "C", "--evict", "--history", "65").Err, "the maximum is 64")
			require.Contains(t, p.Try("add", "C", "--evict", "--mirror", "B").Err, "only after it is created")

			value := strings.Repeat("v", 400)
			for _, key := range []string{"a", "b", "c"} {
				p.KV("put", "B", key, value)
			}
			require.Contains(t, p.Try("get", "B", "a").Err, "key not found")

			p.KV("edit", "B", "--description", "edited")
			cfg := configOf(p, "B")
			require.True(t, cfg.Evict && cfg.Compression)
			p.KV("edit", "B", "--no-evict", "--no-compress")
			cfg = configOf(p, "B")
			require.False(t, cfg.Evict || cfg.Compression)
			require.Contains(t, p.Try("put", "B", "d", value).Err, "With --evict")

			require.Contains(t, p.Try("edit", "B", "--evict", "--max-bucket-size", "500").Err, "use --force")
			p.KV("edit", "B", "--evict")
			require.Contains(t, p.KV("edit", "B", "--max-bucket-size", "500").Out, "Values Stored: 1")
		})
	}
}

// configOf returns the configuration of a bucket as "kv info" reports it.
func configOf(p *clitest.Place, bucket string) kv.Config {
	var info bucketinfo.Info
	require.NoError(p.T, json.Unmarshal([]byte(p.KV("info", bucket, "--json").Out), &info))
	return info.Config
}
