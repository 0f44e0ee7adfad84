package serving

import (
	"errors"
	"fmt"
	"html"
	"os"
	"os/exec"
	"runtime"
	"time"
)

// redirectLife is how long a browser may take to start.
const redirectLife = 2 * time.Minute

// openBrowser opens a secret address in the default browser, which may outlive this program.
//
// All users can read the arguments of a process, so the browser gets a private file that redirects
// it. The file is removed after redirectLife, or when the caller calls remove.
func openBrowser(url string) (remove func(), err error) {
	file, err := createRedirect()
	if err != nil {
		return nil, err
	}
	remove = func() { _ = os.Remove(file.Name()) } // it may be gone
	_, err = fmt.Fprintf(file, `<!doctype html><meta http-equiv="refresh" content="0; url=%s">`, html.EscapeString(url))
	if err = errors.Join(err, file.Close()); err == nil {
		err = openFile(file.Name())
	}
	if err != nil {
		remove()
		return nil, err
	}
	time.AfterFunc(redirectLife, remove)
	return remove, nil
}

// createRedirect creates a file that only this user can read. On Linux, a browser from a snap has its
// own temporary directory, and of the home directory it reads only the files that are not hidden.
func createRedirect() (*os.File, error) {
	const pattern = "kv-ui-*.html"
	if home, err := os.UserHomeDir(); err == nil && runtime.GOOS == "linux" {
		if file, err := os.CreateTemp(home, pattern); err == nil {
			return file, nil
		}
	}
	return os.CreateTemp("", pattern)
}

// openFile starts the default program for a file.
func openFile(name string) error {
	command := []string{"xdg-open"}
	switch runtime.GOOS {
	case "windows":
		command = []string{"rundll32", "url.dll,FileProtocolHandler"}
	case "darwin":
		command = []string{"open"}
	}
	cmd := exec.Command(command[0], append(command[1:], name)...)
	detach(cmd)
	if err := cmd.Start(); err != nil {
		return err
	}
	go cmd.Wait() // reaps the process
	return nil
}
