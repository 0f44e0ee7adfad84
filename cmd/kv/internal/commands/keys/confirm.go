package keys

import (
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/internal/outer/share"
)

// writePlanned is Env.Write for changes that were planned in an earlier opening of the bucket. It
// fails if another bucket has taken its name since.
func writePlanned(env *cli.Env, planned share.Identity, f func(backend.Bucket) error) error {
	return env.Write(func(b backend.Bucket) error {
		if err := planned.Check(backend.Identify(b)); err != nil {
			return err
		}
		return f(b)
	})
}

// askAndWrite calls ask and, if it succeeds, write. The directory is unlocked while ask waits for
// the user. With --force nothing waits, so the bucket is opened only once.
func askAndWrite(env *cli.Env, ask, write func(backend.Bucket) error) error {
	if !env.Force {
		var asked share.Identity
		err := env.Read(func(b backend.Bucket) error {
			asked = backend.Identify(b)
			return ask(b)
		})
		if err != nil {
			return err
		}
		return writePlanned(env, asked, write)
	}
	return env.Write(func(b backend.Bucket) error {
		if err := ask(b); err != nil {
			return err
		}
		return write(b)
	})
}
