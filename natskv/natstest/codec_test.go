package natstest

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/synadia-io/orbit.go/kvcodec"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
)

// Package kvcodec wraps a bucket with codecs for keys and values. It works over natskv as over a
// server.
func TestCodec(t *testing.T) {
	direct := jetstream.KeyValueManager(natskv.New(kv.New()))
	for name, js := range map[string]jetstream.KeyValueManager{"New": direct, "Connect": overConnection(t), "server": connect(t)} {
		t.Run(name, func(t *testing.T) {
			const key, value = "users.ann@example.com", "a value"
			plain, err := js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "B", History: 3})
			if err != nil {
				t.Fatal(err)
			}
			b := kvcodec.New(plain, kvcodec.Base64Codec(), kvcodec.Base64Codec())
			w, err := b.Watch(t.Context(), "users.>")
			if err != nil {
				t.Fatal(err)
			}
			defer w.Stop()
			revision, err := b.Create(t.Context(), key, []byte(value))
			if err != nil {
				t.Fatal(err)
			}
			if _, err = b.Update(t.Context(), key, []byte(value), revision); err != nil {
				t.Fatal(err)
			}
			e, err := b.Get(t.Context(), key)
			if err != nil || e.Key() != key || string(e.Value()) != value || e.Revision() != 2 {
				t.Errorf("got %v, %v", e, err)
			}
			keys, err := b.Keys(t.Context())
			if err != nil || len(keys) != 1 || keys[0] != key {
				t.Errorf("got keys %q, %v", keys, err)
			}
			if all, err := plain.Keys(t.Context()); err != nil || all[0] == key {
				t.Errorf("got keys %q without the codec, %v", all, err)
			}
			for _, want := range []uint64{0, 1, 2} {
				select {
				case e := <-w.Updates():
					if want == 0 && e != nil || want > 0 && (e == nil || e.Key() != key || e.Revision() != want) {
						t.Errorf("got %v from the watcher, want revision %d", e, want)
					}
				case <-time.After(time.Minute):
					t.Fatal("no event")
				}
			}
		})
	}
}
