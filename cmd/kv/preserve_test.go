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
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jsm.go"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/onserver"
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
	edit, _, err := newRoot(newApp(t.Context(), nil, ui.New(os.Stdin, os.Stdout, os.Stderr))).Find([]string{"edit"})
	require.NoError(t, err)
	edit.LocalFlags().VisitAll(func(f *pflag.Flag) { assert.Contains(t, editFlags, f.Name) })
}

// A place is a directory or a real server.
type place struct {
	t     *testing.T
	flags []string
	dir   string     // "" for a server
	conn  *nats.Conn // nil for a directory
}

func newDirectory(t *testing.T) *place {
	dir := filepath.Join(t.TempDir(), "buckets")
	return &place{t: t, flags: []string{"--dir", dir}, dir: dir}
}

func newServer(t *testing.T) *place {
	url := startNATS(t, "").ClientURL()
	conn, err := nats.Connect(url, nats.Timeout(time.Minute))
	require.NoError(t, err)
	t.Cleanup(conn.Close)
	return &place{t: t, flags: []string{"--server", url, "--timeout", "1m"}, conn: conn}
}

// try runs a command in the place.
func (p *place) try(args ...string) result {
	return runWith(p.t, slices.Concat(args, p.flags), "")
}

// kv runs a command that must succeed.
func (p *place) kv(args ...string) result {
	p.t.Helper()
	r := p.try(args...)
	require.Zero(p.t, r.status, "%q: %s", args, r.err)
	return r
}

// request calls the JetStream API, and returns the configuration of the stream in its response.
func (p *place) request(api, bucket string, body any) map[string]any {
	p.t.Helper()
	encoded, err := json.Marshal(body)
	require.NoError(p.t, err)
	msg, err := p.conn.Request("$JS.API.STREAM."+api+".KV_"+bucket, encoded, time.Minute)
	require.NoError(p.t, err)
	response := decodeObject(p.t, string(msg.Data))
	require.Nil(p.t, response["error"])
	return response["config"].(map[string]any)
}

func decodeObject(t *testing.T, text string) (object map[string]any) {
	t.Helper()
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	require.NoError(t, d.Decode(&object), text)
	return object
}

func asObject(t *testing.T, value any) map[string]any {
	encoded, err := json.Marshal(value)
	require.NoError(t, err)
	return decodeObject(t, string(encoded))
}

// withDB opens the directory for a function.
func (p *place) withDB(f func(*kv.DB) error) {
	p.t.Helper()
	require.NoError(p.t, writeTo(p.dir, f, kv.SyncNever()))
}

// settings returns the configuration of the stream of a bucket, as the server reports it or as the
// directory records it. For a directory it adds the fields of kv.Config.
func (p *place) settings(bucket string) map[string]any {
	var settings map[string]any
	if p.conn != nil {
		settings = p.request("INFO", bucket, struct{}{})
	} else {
		var info bucketInfo
		require.NoError(p.t, json.Unmarshal([]byte(p.kv("info", bucket, "--json").out), &info))
		settings = asObject(p.t, info.Config)
		maps.Copy(settings, asObject(p.t, natskv.StreamOfConfig(info.Config)))
	}
	metadata, _ := settings["metadata"].(map[string]any)
	maps.DeleteFunc(metadata, func(name string, _ any) bool { return onserver.IsReservedKey(name) })
	return settings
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

// backUp writes a backup of a bucket for a server: with the library of the nats tool, or with kv.
func (p *place) backUp(bucket string) (dir, said string) {
	dir = filepath.Join(p.t.TempDir(), "backup")
	if p.conn == nil || p.settings(bucket)["storage"] == "memory" { // a server backs up only files
		return dir, p.kv("export", bucket, "--nats", dir).err
	}
	stream, err := p.manager().LoadStream("KV_" + bucket)
	require.NoError(p.t, err)
	_, err = stream.SnapshotToDirectory(p.t.Context(), dir)
	require.NoError(p.t, err)
	return dir, ""
}

// restore is the inverse of backUp.
func (p *place) restore(bucket, dir string) (said string) {
	backup, err := readBackupDescription(dir)
	require.NoError(p.t, err)
	if p.conn == nil || backup.Config["storage"] == "memory" {
		return p.kv("import", dir).err
	}
	_, _, err = p.manager().RestoreSnapshotFromDirectory(p.t.Context(), "KV_"+bucket, dir)
	require.NoError(p.t, err)
	return ""
}

func (p *place) manager() *jsm.Manager {
	m, err := jsm.New(p.conn, jsm.WithTimeout(time.Minute))
	require.NoError(p.t, err)
	return m
}

// routes copy a bucket from one place to another, and return the messages of the commands.
var routes = map[string]func(from, to *place, bucket string) string{
	"export and import": func(from, to *place, bucket string) string {
		file := filepath.Join(from.t.TempDir(), "export.jsonl")
		said := from.kv("export", bucket, file).err
		return said + to.kv("import", file).err
	},
	"backup and restore": func(from, to *place, bucket string) string {
		dir, said := from.backUp(bucket)
		return said + to.restore(bucket, dir)
	},
	"export --nats and import": func(from, to *place, bucket string) string {
		dir := filepath.Join(from.t.TempDir(), "backup")
		said := from.kv("export", bucket, "--nats", dir).err
		return said + to.kv("import", dir).err
	},
}

// bucketCount gives each bucket of a test another name.
var bucketCount atomic.Int64

func newBucketName() string { return fmt.Sprint("B", bucketCount.Add(1)) }

// in returns the place for a subtest.
func (p *place) in(t *testing.T) *place {
	copied := *p
	copied.t = t
	return &copied
}

// checkEdits checks that each flag of "kv edit" changes only its own settings, or reports others.
func checkEdits(t *testing.T, p *place, bucket string) {
	needsServer := []string{"cluster", "tags", "republish-destination", "republish-source", "republish-headers"}
	before := p.settings(bucket)
	for _, flag := range slices.Sorted(maps.Keys(editFlags)) {
		r := p.try("edit", bucket, "--"+flag+"="+editFlags[flag].argument)
		after := p.settings(bucket)
		changed := changedSettings(before, after)
		before = after
		if conflict, ok := editConflicts[flag]; ok && p.conn != nil && after[conflict.setting] == true {
			require.Contains(t, r.err, conflict.message)
			require.Empty(t, changed, flag)
			continue
		}
		if p.conn == nil && slices.Contains(needsServer, flag) {
			require.Contains(t, r.err, "need a", flag)
			require.Empty(t, changed, flag)
			continue
		}
		require.Zero(t, r.status, "--%s: %s", flag, r.err)
		for _, name := range changed {
			if !slices.Contains(strings.Fields(editFlags[flag].changes), name) {
				assert.Contains(t, r.err, "the setting "+name+" from", "--%s", flag)
			}
		}
	}
	assert.Equal(t, "edited", before["description"])
	assert.Equal(t, json.Number("9"), before["max_msgs_per_subject"])
	assert.Equal(t, map[string]any{"tier": "2"}, before["metadata"])
}

func TestConfigIsPreservedOrReported(t *testing.T) {
	t.Parallel()
	server := newServer(t)
	for name, row := range configRows {
		t.Run(name, func(t *testing.T) {
			field, _ := reflect.TypeFor[kv.Config]().FieldByName(name)
			cfg := kv.Config{Bucket: newBucketName()}
			reflect.ValueOf(&cfg).Elem().FieldByName(name).Set(reflect.ValueOf(row.value))
			origin, server := newDirectory(t), server.in(t)
			origin.withDB(func(db *kv.DB) error {
				_, err := db.CreateBucket(t.Context(), cfg)
				return err
			})
			origin.kv("put", cfg.Bucket, "color", "red")
			want := origin.settings(cfg.Bucket)

			copied := newDirectory(t)
			routes["export and import"](origin, copied, cfg.Bucket)
			require.Equal(t, want, copied.settings(cfg.Bucket), "between directories")

			for route, move := range routes {
				if row.localOnly && route == "export and import" {
					r := server.try("import", tempFile(t, "export.jsonl", origin.kv("export", cfg.Bucket).out))
					require.Contains(t, r.err, "unsupported operation")
					continue
				}
				back := newDirectory(t)
				said := move(origin, server, cfg.Bucket) + move(server, back, cfg.Bucket)
				server.kv("del", cfg.Bucket, "-f")
				changed := changedSettings(want, back.settings(cfg.Bucket))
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
	first, second := newServer(t), newServer(t)
	for name, row := range streamRows {
		t.Run(name, func(t *testing.T) {
			bucket := newBucketName()
			origin, server := first.in(t), second.in(t)
			stream := asObject(t, natskv.StreamOfConfig(kv.Config{Bucket: bucket, History: 1, MaxBytes: -1}))
			fields := strings.Trim(fmt.Sprintf("%q: %s,%s", name, row.value, row.needs), ",")
			maps.Copy(stream, decodeObject(t, "{"+strings.ReplaceAll(fields, "BUCKET", bucket)+"}"))
			origin.request("CREATE", bucket, stream)
			origin.kv("put", bucket, "color", "red")
			want := origin.settings(bucket)

			var dir *place
			for route, move := range routes {
				dir = newDirectory(t)
				said := move(origin, dir, bucket)
				updateBucket(dir, bucket)
				said += move(dir, server, bucket)
				changed := changedSettings(want, server.settings(bucket))
				require.Equal(t, "red", server.kv("get", bucket, "color", "--raw").out, route)
				server.kv("del", bucket, "-f")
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
			origin.kv("del", bucket, "-f")
		})
	}
}

// updateBucket changes a setting and changes it back, as a Go program does.
func updateBucket(p *place, bucket string) {
	p.withDB(func(db *kv.DB) error {
		b, err := db.Bucket(p.t.Context(), bucket)
		for _, step := range []int{1, -1} {
			if err != nil {
				return err
			}
			cfg := b.Config()
			cfg.History = uint8(int(cfg.History) + step)
			b, err = db.UpdateBucket(p.t.Context(), cfg)
		}
		return err
	})
}

func TestReplicasArePreservedOrReported(t *testing.T) {
	origin := newDirectory(t)
	origin.kv("add", "B")
	backup, _ := origin.backUp("B")
	description := filepath.Join(backup, "backup.json")
	text, err := os.ReadFile(description)
	require.NoError(t, err)
	edited := strings.NewReplacer(`"num_replicas": 1`, `"num_replicas": 3, "setting_of_newer_server": 5`).Replace(string(text))
	require.NoError(t, os.WriteFile(description, []byte(edited), 0o600))

	work := newDirectory(t)
	said := work.restore("B", backup)
	require.Contains(t, said, "the setting setting_of_newer_server from 5 to none")
	require.Contains(t, said, "the backup has 3 replicas")
	work.kv("add", "B") // the configuration is the same
	again, _ := work.backUp("B")
	written, err := readBackupDescription(again)
	require.NoError(t, err)
	require.Equal(t, 1, written.replicas(), "a single server can restore it")

	said = newServer(t).kv("import", backup).err
	require.Contains(t, said, "the import changes the setting num_replicas from 3 to 1")
}

func TestMirrorIsPreservedOrReported(t *testing.T) {
	server := newServer(t)
	server.kv("add", "Origin")
	server.kv("add", "B", "--mirror", "Origin")
	before := server.settings("B")
	require.NotNil(t, before["mirror"])
	server.kv("edit", "B", "--description", "edited")
	require.Equal(t, []string{"description"}, changedSettings(before, server.settings("B")))
	for route, move := range routes {
		require.Contains(t, move(server, newDirectory(t), "B"), "the setting mirror from", route)
	}
}

// A TTL can require a shorter duplicate window, and a backup can require higher limits.
func TestForcedChangesAreReported(t *testing.T) {
	server := newServer(t)
	server.kv("add", "B")
	require.Contains(t, server.kv("edit", "B", "--ttl", "30s").err, "the setting duplicate_window from 2m0s to 30s")
	server.kv("edit", "B", "--ttl", "1h")
	server.kv("add", "B", "--ttl", "1h") // it has the configuration that programs request

	dir := newDirectory(t)
	dir.kv("add", "C", "--max-bucket-size", "10")
	dir.kv("put", "C", "a", "1", "--ttl", "1h")
	_, said := dir.backUp("C")
	require.Contains(t, said, "the setting max_bytes from 10 to")
	require.Contains(t, said, "the setting allow_msg_ttl from none to true")
}

// A copy under another name must not publish to the subscribers of the original.
func TestCopyDoesNotRepublish(t *testing.T) {
	server := newServer(t)
	server.kv("add", "B", "--republish-destination", "changes.>", "--storage", "memory")
	server.kv("put", "B", "color", "red")
	file := tempFile(t, "export.jsonl", server.kv("export", "B").out)
	server.kv("del", "B", "-f")
	changes, err := server.conn.SubscribeSync("changes.>")
	require.NoError(t, err)
	require.NoError(t, server.conn.Flush())

	require.Contains(t, server.kv("import", file, "--as", "Copy").err, "the setting republish from")
	require.Equal(t, "memory", server.settings("Copy")["storage"])
	server.kv("import", file)
	server.kv("put", "B", "color", "blue")
	first, err := changes.NextMsg(time.Minute)
	require.NoError(t, err)
	require.Equal(t, "blue", string(first.Data))
}
