package tests_test

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/kvbackup"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

func TestKeyFileIsReadOnceAndExplainsItsFaults(test *testing.T) {
	t := newEncryptionTest(test)
	keyFile := func(text string) kv.OpenOption {
		t.ok(os.WriteFile(t.in("key"), []byte(text), 0o600))
		defer os.Remove(t.in("key"))
		return kv.KeyFile(t.in("key"))
	}
	first, second := hex.EncodeToString(firstKey), hex.EncodeToString(secondKey)
	t.fill(withFirst)
	require.Equal(t, filledKeys, t.count("data", keyFile(strings.ToUpper(second)+"\r\n\r\n"+first)))

	wide := strings.Join(strings.Split(first+"\n", ""), "\x00") + "\x00"
	for reason, options := range map[string][]kv.OpenOption{
		"byte order mark":       {keyFile("\ufeff" + first), keyFile(second + "\n\ufeff" + first)},
		"UTF-16":                {keyFile("\xff\xfe" + wide), keyFile(wide), keyFile(second + "\n\xff\xfe" + wide)},
		"64 hexadecimal digits": {keyFile(""), keyFile(first[2:]), keyFile(first + " # old"), keyFile(strings.Repeat("0", 64)), keyFile(strings.Repeat("\x00", 64))},
		"cannot be read":        {kv.KeyFile(t.in("missing")), kv.KeyFile(""), kv.KeyFile(t.root)},
		"not the key":           {kv.KeyFile(first)},
	} {
		for _, option := range options {
			err := errorOf(kv.Open(t.in("new"), option))
			require.ErrorIs(t, err, kv.ErrInvalidOption)
			require.NotErrorIs(t, err, fs.ErrNotExist, "that means that there is no database yet")
			require.ErrorContains(t, err, reason)
			require.NotContains(t, err.Error(), first[10:30])
		}
	}
	require.NoDirExists(t, t.in("new"))
}

func TestToolsTakeTheOptionsOfOpen(test *testing.T) {
	synctest.Test(test, func(test *testing.T) {
		t := newEncryptionTest(test)
		ctx := t.Context()
		opts := []kv.OpenOption{
			kv.FileSystem(crashfs.New()), withFirst, kv.SegmentSize(1 << 14), kv.LockTimeout(time.Minute), kv.CompactAt(0.5), kv.LoadOnDemand(),
		}
		t.fill(opts...)
		opts = append(opts, kv.MustExist(), kv.SyncEvery(time.Second))
		db, _ := t.open("data", opts...)
		time.AfterFunc(time.Second, func() { _ = db.Close() })
		report, err := kv.Repair(ctx, t.in("data"), t.in("repaired"), nil, opts...)
		t.ok(err)
		require.Greater(t, report.Buckets[0].Segments, 1)
		t.ok(kv.Restore(ctx, strings.NewReader(t.files()[t.in("archive")]), t.in("unpacked"), opts...))
		t.ok(kvbackup.Restore(ctx, t.in("repo"), time.Time{}, t.in("restored"), opts...))
		for _, name := range []string{"data", "repaired", "unpacked", "restored"} {
			report, err := kv.Verify(ctx, t.in(name), nil, opts...)
			t.ok(err)
			t.ok(report.Err())
			require.Equal(t, filledKeys, t.count(name, opts...))
			require.NoDirExists(t, t.in(name))
		}
	})
}

func TestToolsHonorGroupAccess(test *testing.T) {
	if runtime.GOOS == "windows" {
		test.Skip("files have no group")
	}
	t := newEncryptionTest(test)
	t.fill(withFirst)
	ctx, opts := t.Context(), []kv.OpenOption{withFirst, kv.GroupAccess()}
	t.ok(kv.Repair(ctx, t.in("data"), t.in("new-repaired"), nil, opts...))
	t.ok(kv.Restore(ctx, strings.NewReader(t.files()[t.in("archive")]), t.in("new-unpacked"), opts...))
	t.ok(kvbackup.Restore(ctx, t.in("repo"), time.Time{}, t.in("new-restored"), opts...))
	for name := range t.files() {
		info, err := os.Stat(name)
		t.ok(err)
		require.Equal(t, strings.HasPrefix(name, t.in("new-")), info.Mode()&0o060 == 0o060, name)
	}
}

func TestRepairKeepsTheAttachmentsOfIntactBuckets(test *testing.T) {
	t := newEncryptionTest(test)
	ctx := t.Context()
	db, _ := t.open("data")
	for _, name := range []string{"intact", "corrupt"} {
		b, err := db.CreateBucket(ctx, kv.Config{Bucket: name})
		t.ok(err)
		for i := range 3 {
			t.ok(b.PutString(ctx, fmt.Sprint(i), fmt.Sprint(hush, i)))
		}
		t.ok(b.Attach(ctx, "cursor", []byte(hush)))
	}
	t.ok(db.Close())
	t.change(t.glob("data/*-corrupt/*.seg")[0], func(data []byte) { data[bytes.Index(data, []byte(hush+"1"))] ^= 1 })

	t.ok(kv.Repair(ctx, t.in("data"), t.in("converted"), nil, withFirst))
	require.NotContains(t, t.files()[t.glob("converted/*/cursor.attached")[0]], hush)
	db, _ = t.open("converted", withFirst)
	defer db.Close()
	for name, want := range map[string]string{"intact": hush, "corrupt": ""} {
		b, err := db.Bucket(ctx, name)
		t.ok(err)
		data, err := b.Attachment(ctx, "cursor")
		t.ok(err)
		require.Equal(t, want, string(data), name)
	}
}
