package tests_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/kvhttp"
	"github.com/revkv/kv/typed"
)

// A slowRecorder is a response writer that passes its output on.
type slowRecorder struct {
	*httptest.ResponseRecorder
	out io.Writer
}

func (r slowRecorder) Write(p []byte) (int, error) { return r.out.Write(p) }

// A renewingWriter calls renew before its first write.
type renewingWriter struct {
	text  strings.Builder
	renew func()
}

func (w *renewingWriter) Write(p []byte) (int, error) {
	if w.text.Len() == 0 {
		w.renew()
	}
	return w.text.Write(p)
}

// TestEveryListingHasRenewedKeys stalls each kind of listing for longer than the TTL.
func TestEveryListingHasRenewedKeys(t *testing.T) {
	const sessions, ttl = 300, 3 * time.Second
	listings := map[string]func(t *testing.T, b *kv.Bucket, w io.Writer){
		"typed": func(t *testing.T, b *kv.Bucket, w io.Writer) {
			for e, err := range typed.New[string](b).Entries(t.Context(), ">") {
				require.NoError(t, err)
				fmt.Fprintln(w, e.Key)
			}
		},
		"copy": func(t *testing.T, b *kv.Bucket, w io.Writer) {
			set := func(e kv.Entry) error { return errOf(fmt.Fprintln(w, e.Key)) }
			c := b.Copy(">", set, func(key string) error { return fmt.Errorf("%s is gone", key) })
			require.NoError(t, c.Update(t.Context()))
		},
		"kvhttp": func(t *testing.T, b *kv.Bucket, w io.Writer) {
			handler := &kvhttp.Handler{Bucket: b}
			handler.ServeHTTP(slowRecorder{httptest.NewRecorder(), w}, httptest.NewRequest(http.MethodGet, "/", nil))
		},
		"export": func(t *testing.T, b *kv.Bucket, w io.Writer) { require.NoError(t, b.Export(t.Context(), w)) },
		"transaction": func(t *testing.T, b *kv.Bucket, w io.Writer) {
			require.NoError(t, errOf(b.Transact(t.Context(), func(tx *kv.Tx) error {
				for key, err := range tx.Keys(">") {
					require.NoError(t, err)
					fmt.Fprintln(w, key)
				}
				return nil
			})))
		},
	}
	for name, list := range listings {
		t.Run(name, func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := apitest.NewBucket(t, db, kv.Config{Bucket: "B", TTL: ttl})
				key := func(i int) string { return fmt.Sprintf("session.%03d", i) }
				put := func() {
					var ops []kv.Op
					for i := range sessions {
						ops = append(ops, kv.PutOp(key(i), fmt.Appendf(nil, `"%0500d"`, i)))
					}
					require.NoError(t, errOf(b.Apply(t.Context(), ops...)))
				}
				put()
				w := &renewingWriter{renew: func() {
					for range 3 {
						time.Sleep(ttl / 2)
						put()
					}
				}}
				list(t, b, w)
				for i := range sessions {
					require.True(t, strings.Contains(w.text.String(), key(i)), key(i))
				}
			})
		})
	}
}
