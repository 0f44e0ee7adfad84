package cli

import (
	"fmt"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/share"
)

// Confirm asks a yes-or-no question, unless --force is set, and returns an error for no. Call it
// before locking the directory.
func (env *Env) Confirm(question string, args ...any) error {
	if env.Force {
		return nil
	}
	return env.UI.Confirm(env.Ctx, fmt.Sprintf(question, args...))
}

// AskAndWrite calls ask and, if it succeeds, write. The directory is unlocked while ask waits for
// the user. If the [backend.Premise] of the bucket changes meanwhile, ask is called again, but a
// bucket of a directory that was created again is an error. With --force nothing waits, so the
// bucket is opened only once.
func (env *Env) AskAndWrite(ask func(backend.Bucket) error, write func(backend.Backend, backend.Bucket) error, opts ...kv.OpenOption) error {
	if env.Force {
		return env.WithBucket(Writing, func(p backend.Backend, b backend.Bucket) error {
			if err := ask(b); err != nil {
				return err
			}
			return write(p, b)
		}, opts...)
	}
	var asked share.Identity
	var premise string
	for {
		err := env.Read(func(b backend.Bucket) error {
			asked = b.Identity()
			premise = backend.Premise(b)
			return ask(b)
		})
		if err != nil {
			return err
		}
		hasChanged := false
		err = env.WithBucket(Writing, func(p backend.Backend, b backend.Bucket) error {
			if err := asked.Check(b.Identity()); err != nil {
				return err
			}
			if hasChanged = backend.Premise(b) != premise; hasChanged {
				return nil
			}
			return write(p, b)
		}, opts...)
		if err != nil || !hasChanged {
			return err
		}
		env.NoteChangedBucket()
	}
}

// NoteChangedBucket says why a question is asked again.
func (env *Env) NoteChangedBucket() {
	env.UI.Remarkf("Bucket %s was changed or replaced during the question, so nothing was written yet.", env.Bucket)
}
