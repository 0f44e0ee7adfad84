//go:build unix

package supervisor

import (
	"errors"
	"os"
	"os/exec"
	"strings"
)

// shell runs executable files that the kernel does not recognize, as in execvp.
const shell = "/bin/sh"

// defaultPath applies if PATH is not set.
var defaultPath = []string{"/bin/", "/usr/bin/"}

// LookPath finds a program as execvp does. Unlike exec.LookPath, it accepts relative directories in
// PATH, and has a default for PATH.
func LookPath(name string) (string, error) {
	if _, set := os.LookupEnv("PATH"); !set && !strings.Contains(name, "/") {
		for _, dir := range defaultPath {
			if path, err := exec.LookPath(dir + name); err == nil {
				return path, nil
			}
		}
	}
	path, err := exec.LookPath(name)
	if errors.Is(err, exec.ErrDot) {
		return "./" + path, nil
	}
	return path, err
}
