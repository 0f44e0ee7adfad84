package keys

import (
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/moment"
	"github.com/revkv/kv/cmd/kv/internal/rollback"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// checkUntil checks that --until has a beginning, and does not precede it. Either moment can be nil.
func checkUntil(at, until *moment.Moment, hasFrom bool) error {
	switch {
	case until == nil, at == nil && hasFrom:
		return nil
	case at == nil:
		return failure.Usagef("--until needs --at or --from")
	case at.Time.IsZero() != until.Time.IsZero(): // only the bucket can compare them
		return nil
	case until.Time.Before(at.Time), until.Revision < at.Revision:
		return untilBeforeAt()
	}
	return nil
}

func untilBeforeAt() error { return failure.Usagef("--until is before --at") }

// untilAfter resolves --until in the bucket of an earlier state. It returns nil if until is nil.
func untilAfter(env *cli.Env, then cli.PastState, until *moment.Moment) (*rollback.Spared, error) {
	if until == nil {
		return nil, nil
	}
	spared, err := rollback.Until(env.Ctx, then.Bucket, *until)
	if err == nil && spared.Until < then.Revision {
		return nil, untilBeforeAt()
	}
	return spared, err
}

// noteSpared names the keys that --until leaves alone.
func noteSpared(env *cli.Env, s rollback.Spared) {
	if n := len(s.Later); n > 0 {
		env.UI.Remarkf("Left alone, because written after revision %d (%s): %s", s.Until, ui.Count(n, "key"), keyList(s.Later))
	}
	if n := len(s.Unmarked); n > 0 {
		env.UI.Remarkf("Left alone, because deleted at an unknown time (%s): %s", ui.Count(n, "key"), keyList(s.Unmarked))
	}
	if s.Unnamed {
		env.UI.Remarkf("Note: if a key has disappeared without a delete marker, it is not restored. --from can name such keys.")
	}
}
