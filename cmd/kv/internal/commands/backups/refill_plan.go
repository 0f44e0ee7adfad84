package backups

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/failure"
	"github.com/revkv/kv/cmd/kv/internal/loss"
)

// A refillPlan is the repair of one bucket after one loss. It holds no values.
type refillPlan struct {
	loss.Bucket
	loss *loss.Loss
	old  *kv.Bucket // in the last point before the loss

	creates bool     // the target lacks the bucket, and gets it whole
	missing []string // the keys to restore, in ascending order
	kept    []string // the old keys that were deleted or given another value since, likewise

	restored int   // how many keys were written
	err      error // why keys remain missing
}

func (p *refillPlan) hasWork() bool { return p.err == nil && (p.creates || len(p.missing) > 0) }

// planRefills compares the losses with the directory or the server, which can have writes that no
// point has yet.
func planRefills(env *cli.Env, report *loss.Report) (plans []*refillPlan, err error) {
	if len(report.Losses) == 0 {
		return nil, nil
	}
	if !env.OnServer() {
		if _, err := env.DatabaseDir(cli.Writing); err != nil { // it rejects a backup as the target
			return nil, err
		}
	}
	err = env.WithBackend(cli.Reading, func(target backend.Backend) error {
		for _, l := range report.Losses {
			for _, b := range l.Buckets {
				p := &refillPlan{Bucket: b, loss: l}
				isCreated := slices.ContainsFunc(plans, func(later *refillPlan) bool { return later.Name == b.Name && later.creates })
				if err := p.prepare(env, target, isCreated); err != nil {
					return err
				}
				plans = append(plans, p)
			}
		}
		return nil
	})
	return plans, err
}

// prepare fills in the plan. isCreated says that the plan of a later loss creates the bucket.
func (p *refillPlan) prepare(env *cli.Env, target backend.Backend, isCreated bool) (err error) {
	p.old, err = p.loss.DB.Bucket(env.Ctx, p.Name)
	if err != nil {
		return err
	}
	b, err := target.Bucket(env.Ctx, p.Name)
	switch {
	case errors.Is(err, kv.ErrBucketNotFound) && (p.IsGone || isCreated):
		p.creates = p.IsGone
		p.missing = slices.Sorted(maps.Keys(p.Missing))
	case errors.Is(err, kv.ErrBucketNotFound):
		// Creating the bucket would bring back old values of the keys that were written since.
		return fmt.Errorf("%s lacks bucket %s, which the backup has saved since the loss, so nothing was changed\n"+
			"Check --dir or --server. If the bucket was deleted or lost just now, let the backup save another point first.", env.Where(), p.Name)
	case errors.Is(err, jetstream.ErrBadBucket):
		p.err = failure.Hint(err, "If an import or a refill was killed, delete its remains: %s", env.CommandLine("del", p.Name, "--force"))
	case err != nil:
		return err
	case backend.IsMirror(b):
		p.err = errors.New("it is a mirror now, whose writes would go to another bucket")
	default:
		env.UI.Progress("compare "+p.Name, 0)
		return p.compare(env.Ctx, b)
	}
	return nil
}

// compare sorts the old keys by their newest revision in target. Those with their old value, as
// after an interrupted refill, are neither missing nor kept.
func (p *refillPlan) compare(ctx context.Context, target backend.Bucket) error {
	missing, kept := map[string]bool{}, map[string]bool{}
	for key, err := range p.old.Keys(ctx, ">") {
		if err != nil {
			return err
		}
		if p.Missing[key] {
			missing[key] = true
		} else {
			kept[key] = true
		}
	}
	for now, err := range target.Watch(ctx, backend.Watch{Pattern: ">"}) {
		if err != nil {
			return err
		}
		if !missing[now.Key] && !kept[now.Key] {
			continue
		}
		delete(missing, now.Key)
		old, err := p.old.Get(ctx, now.Key)
		switch {
		case errors.Is(err, kv.ErrKeyNotFound): // it has just expired
			delete(kept, now.Key)
		case err != nil:
			return err
		case now.Operation == kv.Put && bytes.Equal(now.Value, old.Value):
			delete(kept, now.Key)
		default:
			kept[now.Key] = true
		}
	}
	p.missing = slices.Sorted(maps.Keys(missing))
	p.kept = slices.Sorted(maps.Keys(kept))
	return nil
}
