package tests_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// The tests whose names begin with TestDisks use small disks with real file systems: full, failing,
// and shared with other programs. They mount them in a private namespace, which needs root:
//
//	go test ./tests -run '^TestDisks' -disks
var disks = flag.Bool("disks", false, "mount small disks; needs root")

// TestMain runs the tests in a mount namespace of their own, so that no mount outlives them.
func TestMain(m *testing.M) {
	flag.Parse()
	const inside = "REVKV_DISKS"
	if !*disks || os.Getenv(inside) != "" {
		os.Exit(m.Run())
	}
	tests := exec.Command(os.Args[0], os.Args[1:]...)
	tests.Env = append(os.Environ(), inside+"=1")
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	err := tests.Run()
	if errors.Is(err, syscall.EPERM) {
		fmt.Println("SKIPPED: this user cannot mount disks")
		os.Exit(0)
	}
	os.Exit(tests.ProcessState.ExitCode())
}

// A realDisk is a mounted file system.
type realDisk struct {
	kind  diskKind
	dir   string // where it is mounted
	image string // "" for tmpfs
	outer string // the directory of the image, on a tmpfs of its own
}

// A diskKind is a file system, with the least size that it accepts in MiB, and how it is made and mounted.
type diskKind struct {
	size        int
	make, mount []string
}

// The last three have neither owners nor access rights. Two of them ignore case, and the last one shows all
// names in lower case.
var diskKinds = map[string]diskKind{
	"tmpfs":             {size: 32},
	"ext4":              {32, []string{"mkfs.ext4", "-q", "-b", "4096", "-E", "packed_meta_blocks=1,lazy_itable_init=0,lazy_journal_init=0"}, []string{"-o", "loop"}},
	"btrfs":             {128, []string{"mkfs.btrfs", "-q", "--mixed"}, []string{"-o", "loop"}},
	"xfs":               {300, []string{"mkfs.xfs", "-q"}, []string{"-o", "loop"}},
	"exfat":             {32, []string{"mkfs.exfat"}, []string{"-o", "loop", "-t", "exfat-fuse"}},
	"ntfs":              {32, []string{"mkfs.ntfs", "-q", "-F", "-f"}, []string{"-o", "windows_names", "-t", "lowntfs-3g"}},
	"ntfs without case": {32, []string{"mkfs.ntfs", "-q", "-F", "-f"}, []string{"-o", withoutCase, "-t", "lowntfs-3g"}},
}

// withoutCase are the options of a mount that shows all names in lower case.
const withoutCase = "windows_names,ignore_case"

// onEachDisk runs a test on a new disk of each kind.
func onEachDisk(t *testing.T, test func(t *testing.T, d *realDisk)) {
	for kind := range diskKinds {
		t.Run(kind, func(t *testing.T) { test(t, newDisk(t, kind, 0)) })
	}
}

// newDisk makes and mounts a disk. Its image is sparse. If space is not 0, so many MiB can become
// real, and later writes fail like those to a broken disk.
func newDisk(t *testing.T, name string, space int) *realDisk {
	if !*disks {
		t.Skip("needs the flag -disks")
	}
	k := diskKinds[name]
	d := &realDisk{kind: k, dir: t.TempDir()}
	if k.make == nil {
		d.mountOn(t, d.dir, "-t", name, "-o", fmt.Sprintf("size=%dm", k.size), "none")
		return d
	}
	d.outer = t.TempDir()
	d.mountOn(t, d.outer, "-t", "tmpfs", "-o", fmt.Sprintf("size=%dm", max(space, k.size+1)), "none")
	d.image = filepath.Join(d.outer, "image")
	size := k.size
	if space > 0 {
		size = 400
	}
	require.NoError(t, os.WriteFile(d.image, nil, 0o600))
	require.NoError(t, os.Truncate(d.image, int64(size)<<20))
	if out, err := exec.Command(k.make[0], append(k.make[1:], d.image)...).CombinedOutput(); err != nil {
		t.Skipf("%s: %v\n%s", k.make[0], err, out)
	}
	d.mountOn(t, d.dir, append(k.mount, d.image)...)
	return d
}

// mountOn runs mount until the end of the test.
func (d *realDisk) mountOn(t *testing.T, dir string, args ...string) {
	if out, err := exec.Command("mount", append(args, dir)...).CombinedOutput(); err != nil {
		t.Skipf("mount %v: %v\n%s", args, err, out)
	}
	t.Cleanup(func() { _ = exec.Command("umount", "-l", dir).Run() }) // a test may have done that
}

// remount forgets the page cache of the disk.
func (d *realDisk) remount(t *testing.T) {
	out, err := exec.Command("umount", d.dir).CombinedOutput()
	require.NoError(t, err, string(out))
	out, err = exec.Command("mount", append(d.kind.mount, d.image, d.dir)...).CombinedOutput()
	require.NoError(t, err, string(out))
}

// writePages makes the disk write single pages. Otherwise the loop device reports a write as complete if
// only its first pages had space.
func (d *realDisk) writePages(t *testing.T) {
	device, err := exec.Command("findmnt", "-n", "-o", "SOURCE", d.dir).Output()
	require.NoError(t, err)
	setting := filepath.Join("/sys/block", filepath.Base(strings.TrimSpace(string(device))), "queue/max_sectors_kb")
	old, err := os.ReadFile(setting)
	if err == nil {
		err = os.WriteFile(setting, []byte("4"), 0)
	}
	if err != nil {
		t.Skip("the disk would lose writes without an error: ", err)
	}
	t.Cleanup(func() { _ = os.WriteFile(setting, old, 0) })
}

// fillBucket makes the beginning of the image real by writing it again.
func (d *realDisk) fill(t *testing.T, size int) {
	image, err := os.OpenFile(d.image, os.O_RDWR, 0)
	require.NoError(t, err)
	bytes := make([]byte, size)
	_, err = image.ReadAt(bytes, 0)
	require.NoError(t, err)
	_, err = image.WriteAt(bytes, 0)
	require.NoError(t, errors.Join(err, image.Close()))
}
