package loopback

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"syscall"

	"github.com/nats-io/nats-server/v2/server"
)

// A child process is a copy of the calling program, which exits when its standard input is closed.
// The system also closes it when the parent dies. This environment variable contains its role.
const roleVariable = "REVKV_LOOPBACK_ROLE"

const (
	roleServer     = "server"     // runs a server; the argument is its configuration file
	roleSupervisor = "supervisor" // runs a program that does not watch its input; the arguments are its command line
)

// Main returns at once, unless the process is a child that this package has started.
func Main() {
	var err error
	switch os.Getenv(roleVariable) {
	case roleServer:
		err = serve(os.Args[1])
	case roleSupervisor:
		err = supervise(os.Args[1], os.Args[2:])
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

// serve runs a server. Any input shuts it down. At the end of the input, it returns without that.
func serve(config string) error {
	options, err := server.ProcessConfigFile(config)
	if err != nil {
		return err
	}
	options.NoSigs = true
	s, err := server.NewServer(options)
	if err != nil {
		return err
	}
	s.ConfigureLogger()
	go s.Start()
	if n, _ := os.Stdin.Read(make([]byte, 1)); n > 0 { // an error also means that the parent is gone
		s.Shutdown()
		s.WaitForShutdown()
	}
	return nil
}

// supervise runs a program. Any input interrupts it, and the end of the input kills it. So do the
// signals that a terminal or a timeout sends to the whole process group, because a server that hangs
// does not act on them.
func supervise(program string, args []string) error {
	ctx, kill := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT)
	defer kill()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), roleVariable+"=")
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() {
		defer kill()
		if n, _ := os.Stdin.Read(make([]byte, 1)); n > 0 && cmd.Process.Signal(os.Interrupt) == nil {
			_, _ = io.Copy(io.Discard, os.Stdin) // an error also means that the parent is gone
		}
	}()
	return cmd.Wait()
}

// child returns the command of a child process, and its standard input. When ctx is done, it exits
// without any cleanup.
func child(ctx context.Context, role string, args ...string) (*exec.Cmd, io.Writer, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, nil, err
	}
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Env = append(os.Environ(), roleVariable+"="+role)
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, nil, err
	}
	if role == roleSupervisor {
		cmd.Cancel = input.Close // killing the supervisor would leave its program running
	}
	return cmd, input, nil
}

// Run runs a program, and kills it when ctx is done or the calling process dies. Its standard output
// and standard error go to out.
func Run(ctx context.Context, out io.Writer, program string, args ...string) error {
	cmd, _, err := child(ctx, roleSupervisor, append([]string{program}, args...)...)
	if err != nil {
		return err
	}
	cmd.Stdout, cmd.Stderr = out, out
	return cmd.Run()
}
