package power

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// The environment variables that tell a child of the test program its role.
const (
	scratchVariable = "REVKV_POWER_SCRATCH" // it runs the tests, and has this temporary directory
	rootVariable    = "REVKV_POWER_ROOT"    // it is a process, and uses the disk at this path
)

var scratch = os.Getenv(scratchVariable)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch {
	case os.Getenv(rootVariable) != "":
		serve(os.Getenv(rootVariable))
	case *power && scratch == "":
		err = runInNamespaces()
	default:
		m.Run()
	}
	if err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
}

// runInNamespaces runs the tests with mounts and process IDs of their own. However the tests stop,
// the kernel then kills their children, removes their mounts, and detaches their loop devices.
func runInNamespaces() (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if scratch, err = os.MkdirTemp("", "kv-power-"); err != nil {
		return err
	}
	tests := exec.CommandContext(ctx, os.Args[0], os.Args[1:]...)
	tests.Env = append(os.Environ(), scratchVariable+"="+scratch, "TMPDIR="+scratch)
	tests.Stdout, tests.Stderr = os.Stdout, os.Stderr
	tests.SysProcAttr = &syscall.SysProcAttr{
		Unshareflags: syscall.CLONE_NEWNS,
		Cloneflags:   syscall.CLONE_NEWPID,
		Pdeathsig:    syscall.SIGKILL,
	}
	err = tests.Run()
	if errors.Is(err, syscall.EPERM) {
		fmt.Println("SKIPPED: this user cannot mount disks")
		err = nil
	}
	return errors.Join(err, awaitDetach(), os.RemoveAll(scratch))
}

// diskName is the name of the file behind the loop devices of this run, and of no others.
func diskName() string { return filepath.Base(scratch) + ".disk" }

// awaitDetach waits until no loop device of this run is left. The kernel can detach a device some
// time after the unmount.
func awaitDetach() error {
	settings, err := filepath.Glob("/sys/block/loop*/loop/backing_file")
	deadline := time.Now().Add(time.Minute)
	for _, setting := range settings {
		for {
			file, _ := os.ReadFile(setting) // it disappears with the file
			if !strings.Contains(string(file), diskName()) {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("a loop device is still attached: see %s", setting)
			}
			time.Sleep(time.Millisecond)
		}
	}
	return err
}

// A mount is a mounted disk. It lives in a further mount namespace, which a shell holds until its
// input is closed.
//
// The test serves the disk, so it must neither use the mount nor share its namespace. A killed test
// would otherwise unmount the disk while it exits, and wait forever for its own answers.
type mount struct {
	root  string
	shell *exec.Cmd
	input io.Closer
}

func newMount(file, root string, system fileSystem) (*mount, error) {
	const script = `mount "$@" 2>&1 && echo mounted && exec cat`
	shell := exec.Command("sh", "-c", script, "sh", "-t", system.kind, "-o", "loop,"+system.options, file, root)
	shell.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNS}
	input, output, err := startWithPipes(shell)
	if err != nil {
		return nil, err
	}
	m := &mount{root: root, shell: shell, input: input}
	if line, _ := bufio.NewReader(output).ReadString('\n'); line != "mounted\n" {
		return nil, errors.Join(fmt.Errorf("the disk does not mount: %s", line), m.close())
	}
	return m, nil
}

// command returns a command that sees the mount.
func (m *mount) command(args ...string) *exec.Cmd {
	enter := []string{"--mount", "--target", fmt.Sprint(m.shell.Process.Pid)}
	return exec.Command("nsenter", append(enter, args...)...)
}

// close unmounts the disk. All commands must have exited.
func (m *mount) close() error { return errors.Join(m.input.Close(), m.shell.Wait(), awaitDetach()) }

// mountProc makes /proc show the process IDs of the namespace, by which nsenter finds a shell.
func mountProc(t *testing.T) {
	if err := syscall.Mount("proc", "/proc", "proc", 0, ""); err != nil {
		t.Skip("cannot mount /proc: ", err)
	}
	t.Cleanup(func() { require.NoError(t, syscall.Unmount("/proc", syscall.MNT_DETACH)) })
}

func startWithPipes(cmd *exec.Cmd) (input io.WriteCloser, output io.Reader, err error) {
	if input, err = cmd.StdinPipe(); err != nil {
		return nil, nil, err
	}
	if output, err = cmd.StdoutPipe(); err != nil {
		return nil, nil, err
	}
	return input, output, cmd.Start()
}
