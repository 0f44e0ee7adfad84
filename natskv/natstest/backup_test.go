package natstest

import (
	"encoding/json"
	"errors"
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
	"github.com/revkv/kv/natskv"
)

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// ask sends a request to the JetStream API and decodes the answer.
func ask(nc *nats.Conn, subject string, request, answer any) error {
	text, err := json.Marshal(request)
	if err != nil {
		return err
	}
	m, err := nc.Request("$JS.API."+subject, text, time.Minute)
	if err != nil {
		return err
	}
	return decode(m, answer)
}

func decode(m *nats.Msg, answer any) error {
	var failed struct{ Error *jetstream.APIError }
	if err := json.Unmarshal(m.Data, &failed); err != nil || failed.Error != nil {
		return errors.Join(err, failed.Error)
	}
	return json.Unmarshal(m.Data, answer)
}

// backUp saves a stream as "nats backup stream" does.
func backUp(nc *nats.Conn, stream, dir string) error {
	inbox := nc.NewRespInbox()
	var meta struct {
		Config json.RawMessage `json:"config"`
		State  json.RawMessage `json:"state"`
	}
	request := map[string]any{"deliver_subject": inbox, "chunk_size": 1024}
	if err := ask(nc, "STREAM.SNAPSHOT."+stream, request, &meta); err != nil {
		return err
	}
	chunks, err := nc.SubscribeSync(inbox) // now, like the command
	if err != nil {
		return err
	}
	var data []byte
	for {
		m, err := chunks.NextMsg(time.Minute)
		if err != nil {
			return err
		}
		if len(m.Data) == 0 {
			if status := m.Header.Get("Status"); status != "" && status != "204" {
				return fmt.Errorf("the server ends the backup with %v", m.Header)
			}
			break
		}
		data = append(data, m.Data...)
		if m.Reply != "" {
			if err := m.Respond(nil); err != nil {
				return err
			}
		}
	}
	text, err := json.Marshal(meta)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "backup.json"), text, 0o600), os.WriteFile(filepath.Join(dir, "stream.arc.s2"), data, 0o600),
	)
}

// restore restores a stream as "nats backup restore stream" does.
func restore(nc *nats.Conn, dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, "backup.json"))
	if err != nil {
		return err
	}
	var meta struct{ Config struct{ Name string } }
	if err := json.Unmarshal(text, &meta); err != nil {
		return err
	}
	var answer struct {
		DeliverSubject string `json:"deliver_subject"`
	}
	if err := ask(nc, "STREAM.RESTORE."+meta.Config.Name, json.RawMessage(text), &answer); err != nil {
		return err
	}
	file, err := os.ReadFile(filepath.Join(dir, "stream.arc.s2"))
	if err != nil {
		return err
	}
	for chunk := range slices.Chunk(file, 1000) {
		m, err := nc.Request(answer.DeliverSubject, chunk, time.Minute)
		if err != nil {
			return err
		}
		if len(m.Data) > 0 {
			return decode(m, &answer)
		}
	}
	m, err := nc.Request(answer.DeliverSubject, nil, time.Minute)
	if err != nil {
		return err
	}
	return decode(m, &answer)
}

// contents returns everything that clients can see of a bucket. Times are there as TTLs and as times of
// writes.
func contents(t *testing.T, nc *nats.Conn, bucket string) string {
	t.Helper()
	js := jetStream(t, nc)
	stream, err := js.Stream(t.Context(), "KV_"+bucket)
	check(t, err)
	info, err := stream.Info(t.Context())
	check(t, err)
	cfg := info.Config
	delete(cfg.Metadata, "_nats.ver")
	delete(cfg.Metadata, "_nats.level")
	text, err := json.Marshal(cfg)
	check(t, err)
	lines := []string{string(text), fmt.Sprintf("%d messages, %d to %d", info.State.Msgs, info.State.FirstSeq, info.State.LastSeq)}
	for sequence := info.State.FirstSeq; sequence <= info.State.LastSeq; sequence++ {
		m, err := stream.GetMsg(t.Context(), sequence)
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			continue
		}
		check(t, err)
		var headers []string
		for name, values := range m.Header {
			marker := m.Header.Get("Nats-Marker-Reason") != "" && name == "KV-Operation" // only natskv has both
			if !strings.HasPrefix(name, "Nats-Expected-") && !marker {
				headers = append(headers, fmt.Sprintf("%s=%q", name, values))
			}
		}
		slices.Sort(headers)
		lines = append(lines, fmt.Sprintf("%d %q %s %v %q", sequence, m.Subject, m.Time.Format(time.RFC3339Nano), headers, m.Data))
	}
	return strings.Join(lines, "\n")
}

// fillForBackup writes what a backup has to keep.
func fillForBackup(t *testing.T, nc *nats.Conn) {
	t.Helper()
	js := jetStream(t, nc)
	b, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{
		Bucket: "B", History: 3, LimitMarkerTTL: time.Hour, Description: "größe", Metadata: map[string]string{"team": "shop"}, MaxBytes: 1 << 20,
	})
	check(t, err)
	for i := range 100 {
		_, err := b.Put(t.Context(), fmt.Sprint("key.", i%10), []byte(strings.Repeat("v", i*10)))
		check(t, err)
	}
	_, err = b.Create(t.Context(), "lease", []byte{0xff}, jetstream.KeyTTL(time.Hour))
	check(t, err)
	check(t, b.Delete(t.Context(), "key.1"))
	check(t, b.Purge(t.Context(), "key.2"))
	check(t, b.Purge(t.Context(), "key.3", jetstream.PurgeTTL(2*time.Hour)))
	check(t, b.PurgeDeletes(t.Context(), jetstream.DeleteMarkersOlderThan(-1)))
	check(t, b.Delete(t.Context(), "key.4"))
	m := nats.NewMsg("$KV.B.user:1")
	m.Header = nats.Header{"traceparent": {"00-1"}, "Twice": {"a", "b"}}
	_, err = js.PublishMsg(t.Context(), m)
	check(t, err)
	for _, line := range []string{"$KV.B.key.5 Nats-Rollup:sub only", "$KV.B.key.6 KV-Operation:DEL why:x body", "$KV.B.key.7 KV-Operation:DEL body"} {
		_, err = js.PublishMsg(t.Context(), message(line))
		check(t, err)
	}

	_, err = js.CreateConsumer(t.Context(), "KV_B", jetstream.ConsumerConfig{Durable: "reader"}) // is left out
	check(t, err)

	markers, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "Markers", LimitMarkerTTL: time.Hour})
	check(t, err)
	_, err = markers.Create(t.Context(), "expires", nil, jetstream.KeyTTL(time.Second))
	check(t, err)
	require.Eventually(t, func() bool {
		history, err := markers.History(t.Context(), "expires")
		return err == nil && history[0].Operation() == jetstream.KeyValuePurge
	}, time.Minute, 50*time.Millisecond)
}

// TestBackups moves buckets from a server to a database and back, by their backups.
func TestBackups(t *testing.T) {
	t.Parallel()
	server, another, db := connect(t).Conn(), connect(t).Conn(), kv.New()
	ours := dial(t)(natskv.Connect(db))
	fillForBackup(t, server)
	for _, bucket := range []string{"B", "Markers"} {
		want := contents(t, server, bucket)
		dir := t.TempDir()
		check(t, backUp(server, "KV_"+bucket, dir))
		b, err := natskv.ImportBackup(t.Context(), db, "", dir)
		check(t, err)
		if got := contents(t, ours, bucket); got != want {
			t.Errorf("server:\n%s\nimported:\n%s", want, got)
		}

		dir = filepath.Join(dir, "again")
		check(t, natskv.WriteBackup(t.Context(), b, dir))
		check(t, restore(another, dir))
		if got := contents(t, another, bucket); got != want {
			t.Errorf("server:\n%s\nrestored:\n%s", want, got)
		}
		js := jetStream(t, another)
		ack, err := js.Publish(t.Context(), "$KV."+bucket+".next", nil)
		check(t, err)
		if newest, err := b.Put(t.Context(), "next", nil); err != nil || newest != ack.Sequence {
			t.Errorf("the next revision is %d on the server, and %d in the database: %v", ack.Sequence, newest, err)
		}
	}
}

// The messages of a mirror have the subjects of the original.
func TestBackupOfMirror(t *testing.T) {
	t.Parallel()
	nc := connect(t).Conn()
	js := jetStream(t, nc)
	original, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "Original"})
	check(t, err)
	_, err = original.PutString(t.Context(), "k", "v")
	check(t, err)
	mirror, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "Mirror", Mirror: &jetstream.StreamSource{Name: "KV_Original"}})
	check(t, err)
	require.Eventually(t, func() bool {
		status, err := mirror.Status(t.Context())
		return err == nil && status.Values() > 0
	}, time.Minute, 50*time.Millisecond)
	dir := t.TempDir()
	check(t, backUp(nc, "KV_Mirror", dir))
	b, err := natskv.ImportBackup(t.Context(), kv.New(), "", dir)
	check(t, err)
	e, err := b.Get(t.Context(), "k")
	check(t, err)
	if string(e.Value) != "v" || b.Name() != "Mirror" {
		t.Errorf("bucket %s has %q", b.Name(), e.Value)
	}
}

// TestBackupsOverConnections moves buckets with the requests of "nats backup stream" and "nats backup restore stream": from a server to
// natskv, and to another server.
func TestBackupsOverConnections(t *testing.T) {
	t.Parallel()
	server, another, db := connect(t).Conn(), connect(t).Conn(), kv.New()
	ours := dial(t)(natskv.Connect(db))
	fillForBackup(t, server)
	for _, bucket := range []string{"B", "Markers"} {
		want := contents(t, server, bucket)
		dir := t.TempDir()
		check(t, backUp(server, "KV_"+bucket, dir))
		check(t, restore(ours, dir))
		if got := contents(t, ours, bucket); got != want {
			t.Errorf("server:\n%s\nrestored:\n%s", want, got)
		}
		dir = t.TempDir()
		check(t, backUp(ours, "KV_"+bucket, dir))
		check(t, restore(another, dir))
		if got := contents(t, another, bucket); got != want {
			t.Errorf("server:\n%s\nrestored:\n%s", want, got)
		}
		if err := restore(ours, dir); err == nil || !strings.Contains(err.Error(), "already in use") {
			t.Errorf("a bucket that exists is restored: %v", err)
		}
	}

	// More than a window, with TTLs that only the engine has.
	large, err := db.CreateBucket(t.Context(), kv.Config{Bucket: "Large", MaxValueSize: 1 << 16, MaxBytes: 1 << 24})
	check(t, err)
	random := rand.NewChaCha8([32]byte{})
	for i := range 200 {
		value := make([]byte, 1<<16)
		_, _ = random.Read(value) // it never fails
		_, err := large.Put(t.Context(), fmt.Sprint(i), value, kv.KeyTTL(time.Hour))
		check(t, err)
	}
	dir := t.TempDir()
	check(t, backUp(ours, "KV_Large", dir))
	check(t, restore(another, dir))
	js := jetStream(t, another)
	b, err := js.KeyValue(t.Context(), "Large")
	check(t, err)
	status, err := b.Status(t.Context())
	check(t, err)
	if status.Values() != 200 {
		t.Errorf("restored %d values of 200", status.Values())
	}

	// Damage creates no bucket.
	file := filepath.Join(dir, "stream.arc.s2")
	text, err := os.ReadFile(file)
	check(t, err)
	check(t, os.WriteFile(file, text[:len(text)/2], 0o600))
	check(t, db.DeleteBucket(t.Context(), "Large"))
	if err := restore(ours, dir); err == nil || !strings.Contains(err.Error(), "restore failed: ") {
		t.Errorf("a damaged backup is restored: %v", err)
	}
	if _, err := db.Bucket(t.Context(), "Large"); !errors.Is(err, kv.ErrBucketNotFound) {
		t.Errorf("a damaged backup leaves a bucket: %v", err)
	}
}
