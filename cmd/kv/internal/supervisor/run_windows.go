package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// killedStatus is the exit status of killed processes, the same as after SIGKILL on Unix.
const killedStatus = 137

// A Supervisor runs a command in the calling process.
type Supervisor struct{ signals chan os.Signal }

// Attach takes over the events of the console, which also sends them to the command. The handler
// stays installed, so that no event keeps the caller from releasing the lease.
func Attach() (*Supervisor, error) {
	s := &Supervisor{signals: make(chan os.Signal, 1)}
	signal.Notify(s.signals, os.Interrupt, syscall.SIGTERM)
	return s, nil
}

// PID returns the ID of the process that the user has started.
func (s *Supervisor) PID() int { return os.Getpid() }

// Await calls acquire, and cancels its context after Ctrl-C. Await then returns an error even if
// acquire has succeeded.
func (s *Supervisor) Await(ctx context.Context, acquire func(context.Context) error) error {
	ctx, stop := signal.NotifyContext(ctx, os.Interrupt, syscall.SIGTERM)
	defer stop()
	err := acquire(ctx)
	return cmp.Or(ctx.Err(), err)
}

// LookPath finds a program.
func LookPath(name string) (string, error) { return exec.LookPath(name) }

// Run runs a command in a job object, and returns when the command and its descendants are gone.
// A nonzero exit status of the command is returned as an [*ExitError].
func (s *Supervisor) Run(c Command) error {
	job, err := newJobObject()
	if err != nil {
		return fmt.Errorf("create a job object: %w", err)
	}
	defer windows.CloseHandle(job)
	cmd, err := start(job, c)
	if err != nil {
		return err
	}
	exited, gone := make(chan struct{}), make(chan struct{})
	go func() {
		_ = cmd.Wait() // ProcessState holds the result
		close(exited)
		for hasProcesses(job) {
			time.Sleep(pollInterval)
		}
		close(gone)
	}()

	var kill killTimer
	var lingering <-chan time.Time
	for running := exited; ; {
		select {
		case <-gone:
			return exitError(cmd.ProcessState.ExitCode())
		case <-running:
			running = nil
			lingering = time.After(lingerDelay)
		case <-lingering:
			c.Lingering()
		case <-s.signals:
			kill.schedule(c.Grace)
		case <-c.Revoked: // Windows has no signal that asks one job to terminate
			kill.schedule(0)
		case <-kill.fired:
			_ = windows.TerminateJobObject(job, killedStatus)
			kill.repeat()
		}
	}
}

// newJobObject returns a job object whose processes are terminated when its handle is closed.
func newJobObject() (windows.Handle, error) {
	job, err := windows.CreateJobObject(nil, nil)
	if err != nil {
		return 0, err
	}
	var limits windows.JOBOBJECT_EXTENDED_LIMIT_INFORMATION
	limits.BasicLimitInformation.LimitFlags = windows.JOB_OBJECT_LIMIT_KILL_ON_JOB_CLOSE
	_, err = windows.SetInformationJobObject(job, windows.JobObjectExtendedLimitInformation,
		uintptr(unsafe.Pointer(&limits)), uint32(unsafe.Sizeof(limits)))
	if err != nil {
		return 0, errors.Join(err, windows.CloseHandle(job))
	}
	return job, nil
}

// start starts a command. It is suspended until it has joined the job, so no descendant escapes.
func start(job windows.Handle, c Command) (*exec.Cmd, error) {
	cmd := exec.Command(c.Args[0], c.Args[1:]...)
	cmd.Env = append(os.Environ(), c.Env...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: windows.CREATE_SUSPENDED}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	pid := uint32(cmd.Process.Pid)
	err := assign(job, pid)
	if err == nil {
		err = resume(pid)
	}
	if err != nil {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		return nil, fmt.Errorf("add the command to a job object: %w", err)
	}
	return cmd, nil
}

// assign adds a process to a job.
func assign(job windows.Handle, pid uint32) error {
	process, err := windows.OpenProcess(windows.PROCESS_SET_QUOTA|windows.PROCESS_TERMINATE, false, pid)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(process)
	return windows.AssignProcessToJobObject(job, process)
}

// resume resumes the only thread of a process that was created suspended.
func resume(pid uint32) error {
	snapshot, err := windows.CreateToolhelp32Snapshot(windows.TH32CS_SNAPTHREAD, 0)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(snapshot)
	entry := windows.ThreadEntry32{Size: uint32(unsafe.Sizeof(windows.ThreadEntry32{}))}
	err = windows.Thread32First(snapshot, &entry)
	for err == nil && entry.OwnerProcessID != pid {
		err = windows.Thread32Next(snapshot, &entry)
	}
	if err != nil {
		return err
	}
	thread, err := windows.OpenThread(windows.THREAD_SUSPEND_RESUME, false, entry.ThreadID)
	if err != nil {
		return err
	}
	defer windows.CloseHandle(thread)
	_, err = windows.ResumeThread(thread)
	return err
}

// hasProcesses reports whether a job has running processes. If the query fails it reports false,
// and closing the job terminates them.
func hasProcesses(job windows.Handle) bool {
	var accounting struct { // JOBOBJECT_BASIC_ACCOUNTING_INFORMATION
		times                                 [4]int64
		pageFaults, total, active, terminated uint32
	}
	err := windows.QueryInformationJobObject(job, windows.JobObjectBasicAccountingInformation,
		uintptr(unsafe.Pointer(&accounting)), uint32(unsafe.Sizeof(accounting)), nil)
	return err == nil && accounting.active > 0
}
