// Package task has the context, streams, cleanups, signals and garbage collection of one run.
package task

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/disk/crypt"
)

// A Task is the context, the streams and the resources of one run.
type Task struct {
	Ctx      context.Context
	UI       *ui.Screen
	Keys     crypt.Keys // of --key-file; they encrypt all that the run stores
	cleanups []func() error
}

// End runs the cleanups in reverse order, and adds their errors to that of the command.
func (t *Task) End(err error) error {
	for _, cleanup := range slices.Backward(t.cleanups) {
		err = errors.Join(err, cleanup())
	}
	return err
}

// AtEnd registers cleanup to run after the command.
func (t *Task) AtEnd(cleanup func() error) { t.cleanups = append(t.cleanups, cleanup) }

// TemporaryFile creates a file that is removed when the command exits. Except on Windows it has no
// name, so that not even SIGKILL leaves its contents behind. It is encrypted if the command has a key.
func (t *Task) TemporaryFile() (*crypt.Spool, error) {
	file, err := os.CreateTemp("", "kv-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil { // Windows cannot remove an open file
		t.AtEnd(func() error { return os.Remove(file.Name()) })
	}
	t.AtEnd(file.Close)
	return crypt.NewSpool(file, t.Keys), nil
}
