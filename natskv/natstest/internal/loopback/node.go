package loopback

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/revkv/kv/internal/testkit/proxy"
)

// A Node is a server that can be killed and started again. Only NewLink is safe for concurrent use.
type Node struct {
	Name string

	dir, program string
	door         *proxy.Link   // for clients
	routes       []*proxy.Link // to each server of the cluster
	addresses    atomic.Pointer[addresses]

	// Of the running process:
	kill   context.CancelFunc
	input  io.Writer
	pid    int
	exited chan struct{} // nil if there is none
}

// addresses are where a server listens. The system chooses them at each start, because another
// process can take a port while the server is down.
type addresses struct{ clients, routes string }

func (n *Node) listening() addresses {
	if a := n.addresses.Load(); a != nil {
		return *a
	}
	return addresses{}
}

// NewLink returns a new link for clients of the server. The caller closes it.
func (n *Node) NewLink() (*proxy.Link, error) {
	return proxy.Listen(func() string { return n.listening().clients })
}

func (n *Node) configFile() string { return filepath.Join(n.dir, "server.conf") }
func (n *Node) portsDir() string   { return filepath.Join(n.dir, "ports") }
func (n *Node) logFile() string    { return filepath.Join(n.dir, "log") }

func (n *Node) writeConfig(cluster string) error {
	if err := os.MkdirAll(n.dir, 0o777); err != nil {
		return err
	}
	const format = "server_name: %s\nlisten: \"127.0.0.1:-1\"\nports_file_dir: %q\nSTORE: %q\njetstream { store_dir: $STORE }\n%s\n"
	return os.WriteFile(n.configFile(), fmt.Appendf(nil, format, n.Name, n.portsDir(), n.dir, cluster), 0o666)
}

// Log returns the output of all runs of the server.
func (n *Node) Log() string {
	text, err := os.ReadFile(n.logFile())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// Start starts the server, and waits until it listens.
func (n *Node) Start(ctx context.Context) error {
	if err := errors.Join(os.RemoveAll(n.portsDir()), os.Mkdir(n.portsDir(), 0o777)); err != nil {
		return err
	}
	if err := n.spawn(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	err := Retry(ctx, func(context.Context) error {
		select {
		case <-n.exited:
			cancel()
			return errors.New("it has exited")
		default:
			return n.readPorts()
		}
	})
	if err != nil {
		return fmt.Errorf("start server %s: %w\n%s", n.Name, err, n.Log())
	}
	return nil
}

func (n *Node) spawn() error {
	log, err := os.OpenFile(n.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	defer log.Close()
	ctx, kill := context.WithCancel(context.Background())
	cmd, input, err := n.command(ctx)
	if err == nil {
		cmd.Stderr = log
		err = cmd.Start()
	}
	if err != nil {
		kill()
		return err
	}
	exited := make(chan struct{})
	n.kill = kill
	n.input = input
	n.pid = cmd.Process.Pid
	n.exited = exited
	go func() {
		defer close(exited)
		_ = cmd.Wait() // the log has the cause
	}()
	return nil
}

func (n *Node) command(ctx context.Context) (*exec.Cmd, io.Writer, error) {
	if n.program == "" {
		return child(ctx, roleServer, n.configFile())
	}
	return child(ctx, roleSupervisor, n.program, "-c", n.configFile())
}

// readPorts reads the file in which a server reports its addresses.
func (n *Node) readPorts() error {
	files, err := os.ReadDir(n.portsDir())
	if err != nil || len(files) == 0 {
		return errors.Join(errors.New("it does not listen"), err)
	}
	data, err := os.ReadFile(filepath.Join(n.portsDir(), files[0].Name()))
	if err != nil {
		return err
	}
	var ports server.Ports
	if err := json.Unmarshal(data, &ports); err != nil {
		return err
	}
	n.addresses.Store(&addresses{clients: hostAndPort(ports.Nats), routes: hostAndPort(ports.Cluster)})
	return nil
}

func hostAndPort(urls []string) string {
	if len(urls) == 0 {
		return ""
	}
	return strings.TrimPrefix(urls[0], "nats://")
}

// Shutdown lets the running server hand over its roles, and waits until it has exited. On Windows, it
// kills an external nats-server program instead, because that cannot be interrupted.
func (n *Node) Shutdown() error {
	defer n.Kill()
	n.addresses.Store(nil)
	if _, err := fmt.Fprintln(n.input); err != nil {
		return err
	}
	<-n.exited
	return nil
}

// Kill kills the server if it is running, and waits until it has exited.
func (n *Node) Kill() {
	if n.exited == nil {
		return
	}
	n.addresses.Store(nil)
	n.kill()
	<-n.exited
	n.exited = nil
}
