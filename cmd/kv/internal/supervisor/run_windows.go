package supervisor

import (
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

// Run runs a command in a job object, and returns when the command and its descendants are gone.
// A nonzero exit status of the command is returned as an [*ExitError].
func Run(c Command) error {
	job, err := newJobObject()
	if err != nil {
		return fmt.Errorf("create a job object: %w", err)
	}
	defer windows.CloseHandle(job)
	// The console sends its events to the command too. The handler stays installed, so that no
	// event keeps the caller from releasing the lease.
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)

	cmd, err := start(job, c.Args)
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
		case <-signals:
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
func start(job windows.Handle, args []string) (*exec.Cmd, error) {
	cmd := exec.Command(args[0], args[1:]...)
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
