package power

import (
	"errors"
	"flag"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

var (
	power = flag.Bool("power", false, "cut the power under real file systems; needs root")
	cuts  = flag.Int("cuts", 20, "the number of power cuts in each recording")
	lives = flag.Int("lives", 2, "the number of recordings of a random workload; each continues after a cut in the last")
	seed  = flag.Uint64("seed", 0, "selects the operations and the cuts")
)

type fileSystem struct {
	name, kind, mkfs, options string

	atom int // the disk writes so many bytes atomically; the superblocks of ext4 and btrfs must not tear
}

// The feature fast_commit is off: with it, Linux 7.3 loses synced appends of any program.
const mkfsExt4 = "mkfs.ext4 -qF -b 4096 -N 2048 -O ^fast_commit -E nodiscard,lazy_itable_init=0,lazy_journal_init=0"

var fileSystems = []fileSystem{
	{"ext4", "ext4", mkfsExt4, "data=ordered", blockSize},
	{"ext4-writeback", "ext4", mkfsExt4, "data=writeback", blockSize},
	{"xfs", "xfs", "mkfs.xfs -qfK", "rw", sectorSize},
	{"btrfs", "btrfs", "mkfs.btrfs -qfK", "nodiscard", blockSize},
}

type workload struct {
	name    string
	policy  string // of the library; empty for the command kv
	durable bool   // each write is expected to be durable when it returns
	crowded bool   // so many buckets are written at once that they share the journal
}

// The control expects too much of its policy. If it loses nothing, the test is blind.
var (
	control   = workload{"control", "never", true, false}
	workloads = []workload{
		control,
		{"always", "always", true, false},
		{"crowd", "always", true, true},
		{"every", "every", false, false},
		{"never", "never", false, false},
		{"commands", "", true, false},
	}
)

// After a power cut, the database and its backups open, verify and accept writes. Each bucket is in
// a state of the model, and has all writes that were promised to be durable.
func TestPowerCuts(t *testing.T) {
	if !*power {
		t.Skip("needs the flag -power")
	}
	mountProc(t)
	for i, system := range fileSystems {
		t.Run(system.name, func(t *testing.T) {
			d := newDisk(t)
			empty := format(t, d, system)
			for j, w := range workloads {
				t.Run(w.name, func(t *testing.T) {
					rng := rand.New(rand.NewPCG(*seed, uint64(i*len(workloads)+j)))
					r := &run{t: t, workload: w, system: system, disk: d, root: t.TempDir(), rng: rng}
					r.liveAll(empty)
				})
			}
		})
	}
}

// format returns an empty file system. It skips the test if the machine cannot make or mount one.
func format(t *testing.T, d *disk, system fileSystem) image {
	mkfs := append(strings.Fields(system.mkfs), d.file)
	for _, program := range []string{mkfs[0], "nsenter"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	out, err := exec.Command(mkfs[0], mkfs[1:]...).CombinedOutput()
	require.NoError(t, err, "%s", out)
	m, err := newMount(d.file, t.TempDir(), system)
	if err != nil && !kernelSupports(system) {
		t.Skip(err)
	}
	require.NoError(t, err)
	require.NoError(t, m.close())
	empty, _ := d.swap(nil)
	return empty
}

// kernelSupports reports whether the kernel has loop devices and a file system. The attempt to mount
// it has loaded its module.
func kernelSupports(system fileSystem) bool {
	loops, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer loops.Close()
	kinds, _ := os.ReadFile("/proc/filesystems")
	return slices.Contains(strings.Fields(string(kinds)), system.kind)
}

// A run tests one workload on one file system.
type run struct {
	workload
	t      *testing.T
	system fileSystem
	disk   *disk
	root   string // where the disk is mounted
	rng    *rand.Rand

	cuts, losses int // only the control counts losses
	journals     int // the cuts that have left a journal
}

// A moment is a disk, with the history that has led to it.
type moment struct {
	image   image
	history *history
}

func (r *run) liveAll(empty image) {
	now := moment{empty, newHistory()}
	for range *lives {
		intact := r.cut(now, r.record(now))
		if r.workload == control || r.policy == "" || r.t.Failed() {
			break
		}
		now = pick(r.rng, intact...)
	}
	r.t.Logf("%d power cuts", r.cuts)
	if r.crowded {
		r.t.Logf("%d of them left a journal", r.journals)
		require.NotZero(r.t, r.journals, "no cut has left a journal, so the test is blind")
	}
	if r.workload == control {
		r.t.Logf("%d of them lost writes", r.losses)
		require.NotZero(r.t, r.losses, "the control has lost nothing, so the test is blind")
	}
}

// record runs the workload, which adds to the history. It returns the log of the disk.
func (r *run) record(start moment) []flush {
	require.NoError(r.t, r.mounted(start.image, func(m *mount) error {
		if r.policy == "" {
			runCommands(r.t, m, start.history)
		} else {
			r.runLibrary(r.t, m, start.history, r.rng)
		}
		return nil
	}))
	_, log := r.disk.swap(nil)
	return log
}

// choose selects the flushes before which the power fails: at those moments most writes are in
// doubt. Half of them are the first flush after a promise, because the next sync of any file can
// make up for a missing one.
func (r *run) choose(log []flush, h *history) map[int]bool {
	chosen := map[int]bool{}
	for _, i := range r.rng.Perm(len(log)) {
		if len(chosen) < *cuts/2 && i > 0 && h.promisedBetween(log[i-1].time, log[i].time) {
			chosen[i] = true
		}
	}
	for len(chosen) < min(*cuts, len(log)) {
		chosen[r.rng.IntN(len(log))] = true
	}
	return chosen
}

// cut checks power cuts in a log, and returns those that pass.
func (r *run) cut(start moment, log []flush) (intact []moment) {
	chosen := r.choose(log, start.history)
	durable := maps.Clone(start.image)
	for i, f := range log {
		if chosen[i] {
			after := moment{durable.withSome(f.writes, r.system.atom, r.rng), start.history.until(f.time)}
			r.cuts++
			switch err := r.examine(after); {
			case err == nil:
				intact = append(intact, after)
			case r.workload == control && errors.Is(err, errLost):
				r.losses++
			default:
				r.keepFirst(after.image)
				r.t.Errorf("power cut before flush %d of %d: %v", i, len(log), err)
			}
		}
		for _, w := range f.writes {
			durable.write(w.data, w.offset)
		}
	}
	return intact
}

func (r *run) examine(after moment) error {
	return r.mounted(after.image, func(m *mount) error {
		p := startProcess(r.t, m)
		defer p.stop()
		if m.command("test", "-e", filepath.Join(m.root, database, "JOURNAL")).Run() == nil {
			r.journals++
		}
		weak := r.policy == "every" || r.policy == "never"
		var places map[string]contents
		if err := p.Call("server.Examine", weak, &places); err != nil {
			return err
		}
		return after.history.check(places)
	})
}

// mounted calls f while a copy of an image is mounted.
func (r *run) mounted(start image, f func(*mount) error) error {
	r.disk.swap(start)
	m, err := newMount(r.disk.file, r.root, r.system)
	if err != nil {
		return err
	}
	defer func() { require.NoError(r.t, m.close()) }()
	return f(m)
}

// keepFirst saves the image of the first failure for the flag -artifacts.
func (r *run) keepFirst(failed image) {
	if !r.t.Failed() {
		require.NoError(r.t, failed.save(filepath.Join(r.t.ArtifactDir(), "image")))
	}
}
