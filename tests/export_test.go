package tests_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/testkit/apitest"
	"github.com/revkv/kv/store"
	"github.com/revkv/kv/store/filestore"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

const emptyExport = `{"format":"revkv-export","version":1,"config":{"bucket":"empty"},"newest":0}
{"records":0}
`

func export(t testing.TB, b *kv.Bucket) string {
	t.Helper()
	var text strings.Builder
	require.NoError(t, b.Export(t.Context(), &text))
	return text.String()
}

// fill writes so much that an export takes several Writes.
func fill(t testing.TB, b *kv.Bucket) {
	t.Helper()
	for i := range 500 {
		_, err := b.PutString(t.Context(), fmt.Sprint("k", i%200), strings.Repeat("x", 1000))
		require.NoError(t, err)
	}
}

// A writer calls a function before each Write, which fails if that returns an error.
type writer struct {
	io.Writer
	before func() error
}

func (w writer) Write(p []byte) (int, error) {
	if err := w.before(); err != nil {
		return 0, err
	}
	return w.Writer.Write(p)
}

// A reader is like writer, for Read.
type reader struct {
	io.Reader
	before func() error
}

func (r reader) Read(p []byte) (int, error) {
	if err := r.before(); err != nil {
		return 0, err
	}
	return r.Reader.Read(p)
}

// TestExportIsASnapshot changes a bucket while it is exported. The export does not change, and the
// writers do not wait.
func TestExportIsASnapshot(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		b := apitest.NewBucket(t, db, kv.Config{History: 2, TTL: time.Hour})
		fill(t, b)
		want := export(t, b)
		var got bytes.Buffer
		n := 0
		require.NoError(t, b.Export(t.Context(), writer{&got, func() error {
			if n++; n == 1 {
				fill(t, b)
				require.NoError(t, errOf(b.Purge(t.Context(), "k1")))
				require.NoError(t, errOf(db.UpdateBucket(t.Context(), kv.Config{Bucket: "B", TTL: time.Minute})))
				time.Sleep(2 * time.Minute)
			}
			return nil
		}}))
		require.Greater(t, n, 1)
		require.Equal(t, strings.Split(want, "\n"), strings.Split(got.String(), "\n"))
		require.NotEqual(t, want, export(t, b))
	})
}

// TestExportDuringUpdate changes the configuration and then a value, again and again. No export has a value that
// is newer than its configuration.
func TestExportDuringUpdate(t *testing.T) {
	db := kv.New()
	b := apitest.NewBucket(t, db, kv.Config{Description: "0"})
	require.NoError(t, errOf(b.PutString(t.Context(), "k", "0")))
	var done atomic.Bool
	var updating sync.WaitGroup
	updating.Go(func() {
		for i := 1; !done.Load(); i++ {
			assert.NoError(t, errOf(db.UpdateBucket(context.Background(), kv.Config{Bucket: "B", Description: strconv.Itoa(i)})))
			assert.NoError(t, errOf(b.PutString(context.Background(), "k", strconv.Itoa(i))))
		}
	})
	both := regexp.MustCompile(`(?s)"description":"(\d+)".*"value":"(\d+)"`)
	for range 500 {
		found := both.FindStringSubmatch(export(t, b))
		config, err := strconv.Atoi(found[1])
		require.NoError(t, err)
		value, err := strconv.Atoi(found[2])
		require.NoError(t, err)
		require.GreaterOrEqual(t, config, value)
		st, err := b.Status(t.Context())
		require.NoError(t, err)
		described, err := strconv.ParseUint(st.Config.Description, 10, 64)
		require.NoError(t, err)
		require.GreaterOrEqual(t, described+1, st.Newest)
	}
	done.Store(true)
	updating.Wait()
}

// TestExportThatEnds ends an export early. The error says why, and Import rejects the incomplete
// text.
func TestExportThatEnds(t *testing.T) {
	broken := errors.New("broken")
	for want, end := range map[error]func(db *kv.DB, cancel func()) error{
		broken:              func(*kv.DB, func()) error { return broken },
		context.Canceled:    func(_ *kv.DB, cancel func()) error { cancel(); return nil },
		kv.ErrBucketDeleted: func(db *kv.DB, _ func()) error { return db.DeleteBucket(context.Background(), "B") },
		kv.ErrClosed:        func(db *kv.DB, _ func()) error { return db.Close() },
	} {
		t.Run(want.Error(), func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				b := apitest.NewBucket(t, db, kv.Config{History: 5})
				fill(t, b)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var text bytes.Buffer
				require.ErrorIs(t, b.Export(ctx, writer{&text, func() error { return end(db, cancel) }}), want)
				require.ErrorIs(t, errOf(kv.New().Import(t.Context(), &text)), kv.ErrInvalidImport)
			})
		})
	}
}

const smallExport = `{"format":"revkv-export","version":1,"config":{"bucket":"B","history":2},"newest":7}
{"revision":1,"key":"a","operation":"PUT","created":"2000-01-01T00:00:00Z","value":"1"}
{"revision":2,"key":"b","operation":"PUT","created":"2000-01-01T00:00:00Z","value":"2"}
{"revision":3,"key":"a","operation":"PUT","created":"2000-01-01T00:00:00Z","value":"3"}
{"records":3}`

// An import that is invalid leaves nothing behind. Package jsonl tests the format.
func TestInvalidImport(t *testing.T) {
	for _, row := range []struct {
		old, new string
		want     kv.ImportError
	}{
		{"revkv-export", "csv", kv.ImportError{Line: 1, Reason: `the format is "csv", and not "revkv-export"`}},
		{`"B"`, `"a.b"`, kv.ImportError{Line: 1, Reason: `import bucket "a.b": invalid bucket name: it has "." at byte 1`}},
		{`"history":2`, `"history":65`, kv.ImportError{
			Line: 1, Reason: `import bucket "B": history too large: History is 65, the maximum is 64`,
		}},
		{`:7`, `:4611686018427387905`, kv.ImportError{
			Line: 1, Reason: "the newest revision is 4611686018427387905, the maximum is 2305843009213693952",
		}},
		{`"history":2`, `"history":1`, kv.ImportError{
			Bucket: "B", Line: 4, Reason: `key "a" has more revisions than the history depth of 1`,
		}},
		{`"PUT","created":"2000-01-01T00:00:00Z","value":"3"`, `"PURGE","created":"2000-01-01T00:00:00Z"`, kv.ImportError{
			Bucket: "B", Line: 4, Reason: `key "a" has revisions before a purge marker`,
		}},
		{`{"records":3}`, "", kv.ImportError{Bucket: "B", Line: 5, Reason: "the input ends without the line that counts the records"}},
	} {
		apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
			text := strings.Replace(smallExport, row.old, row.new, 1)
			require.Equal(t, &row.want, errOf(db.Import(t.Context(), strings.NewReader(text))))
			apitest.NewBucket(t, db, kv.Config{})
		})
	}
}

// During an import other calls do not wait. Its bucket is not visible, but its name is taken.
func TestImport(t *testing.T) {
	apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
		ctx := t.Context()
		b, err := db.Import(ctx, reader{strings.NewReader(smallExport), func() error {
			names, err := db.BucketNames(ctx)
			require.NoError(t, err)
			if len(names) == 0 {
				other, err := db.CreateBucket(ctx, kv.Config{Bucket: "other"})
				require.NoError(t, err)
				apitest.Put(t, other, "k")
				return nil
			}
			require.Equal(t, []string{"other"}, names)
			require.ErrorIs(t, errOf(db.CreateBucket(ctx, kv.Config{Bucket: "B"})), kv.ErrBucketExists)
			require.ErrorIs(t, errOf(db.Import(ctx, strings.NewReader(smallExport))), kv.ErrBucketExists)
			return nil
		}})
		require.NoError(t, err)
		require.Equal(t, "1 a=1\n2 b=2\n3 a=3\n", apitest.Dump(t, b))
		revision, err := b.Put(ctx, "c", nil)
		require.NoError(t, err)
		require.EqualValues(t, 8, revision)
		same, err := db.Bucket(ctx, "B")
		require.NoError(t, err)
		require.Same(t, b, same)

		again := func(name string) (*kv.Bucket, error) {
			return db.ImportAs(ctx, name, strings.NewReader(smallExport))
		}
		copied, err := again("copy")
		require.NoError(t, err)
		require.Equal(t, "copy", copied.Config().Bucket)
		require.ErrorIs(t, errOf(again("a.b")), kv.ErrInvalidBucketName)
		require.Equal(t, &kv.BucketError{Op: "import bucket", Bucket: "copy", Err: kv.ErrBucketExists}, errOf(again("copy")))
	})
}

// TestInterruptedImport ends an import in the middle. It leaves nothing behind.
func TestInterruptedImport(t *testing.T) {
	broken := errors.New("broken")
	source := apitest.NewBucket(t, kv.New(), kv.Config{History: 5})
	fill(t, source)
	text := export(t, source)
	for want, end := range map[error]func(db *kv.DB, cancel func()) error{
		broken:              func(*kv.DB, func()) error { return broken },
		context.Canceled:    func(_ *kv.DB, cancel func()) error { cancel(); return nil },
		kv.ErrClosed:        func(db *kv.DB, _ func()) error { return db.Close() },
		errors.New("panic"): func(*kv.DB, func()) error { panic(broken) },
	} {
		t.Run(want.Error(), func(t *testing.T) {
			apitest.Everywhere(t, func(t *testing.T, db *kv.DB) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				half := len(text) / 2
				in := io.MultiReader(strings.NewReader(text[:half]), reader{strings.NewReader(text[half:]), func() error { return end(db, cancel) }})
				func() {
					defer func() { require.Equal(t, want.Error() == "panic", recover() != nil) }()
					_, err := db.Import(ctx, in)
					require.ErrorIs(t, err, want)
				}()
				if want != kv.ErrClosed {
					apitest.NewBucket(t, db, kv.Config{})
				}
			})
		})
	}
}

// A keeper is a backend that deletes nothing for a while.
type keeper struct {
	store.Backend
	keeps bool
}

func (k *keeper) Delete(name string) error {
	if k.keeps {
		return syscall.ENOSPC
	}
	return k.Backend.Delete(name)
}

// The remains of a failed import do not block the name of the bucket.
func TestImportAfterRemains(t *testing.T) {
	files, err := filestore.Open("db", filestore.Options{FS: crashfs.New()})
	require.NoError(t, err)
	backend := &keeper{files, true}
	db, err := kv.OpenBackend(backend)
	require.NoError(t, err)
	incomplete, _, _ := strings.Cut(smallExport, `{"records"`)
	require.ErrorIs(t, errOf(db.Import(t.Context(), strings.NewReader(incomplete))), kv.ErrInvalidImport)
	backend.keeps = false
	b, err := db.Import(t.Context(), strings.NewReader(smallExport))
	require.NoError(t, err)
	require.NoError(t, errOf(b.Get(t.Context(), "a")))
	require.NoError(t, db.Close())
}
