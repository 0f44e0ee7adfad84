package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/pflag"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/natskv"
)

func (a *app) add(c *command) {
	c.Use = "add <bucket>"
	c.Aliases = []string{"new"}
	c.Short = "Create a bucket"
	c.Long = `Create a bucket, and the directory if it does not exist.

If the bucket exists with the same configuration, nothing happens. If its
configuration differs, that is an error.`
	c.Example = "  kv add Bucket1 --history 3 --description \"user settings\"\n" +
		"  kv add Cache1 --max-bucket-size 100MiB --evict --compress"
	configured := c.addConfig()
	server := c.addServerConfig()
	server.addCreationFlags()
	c.addFlags("json")
	c.run = func([]string) error {
		return a.withBackend(creating, func(p backend.Backend) error {
			b, err := p.CreateBucket(a.ctx, configured(kv.Config{Bucket: a.bucket}), server.options...)
			if errors.Is(err, kv.ErrBucketExists) {
				return hint(err, "To change its configuration, use the same flags with: %s", a.command("edit", a.bucket))
			}
			if err != nil {
				return err
			}
			server.noteEffects(b)
			return a.showInfo(b)
		})
	}
}

func (a *app) edit(c *command) {
	c.Use = "edit <bucket>"
	c.Short = "Change the configuration of a bucket"
	c.Long = `Change the configuration of a bucket. Settings without a flag are unchanged.

If a shorter history, a shorter TTL or eviction removes revisions, the command
asks first.`
	c.Example = "  kv edit Bucket1 --history 10 --ttl 24h"
	configured := c.addConfig()
	server := c.addServerConfig()
	c.addFlags("force", "json")
	c.run = func([]string) error {
		err := a.read(func(b backend.Bucket) error {
			return a.confirmLimits(b, backend.WithFields(configured(b.Config()), server.options))
		})
		if err != nil {
			return err
		}
		return a.withBucket(writing, func(p backend.Backend, b backend.Bucket) error {
			b, err := p.UpdateBucket(a.ctx, configured(b.Config()), server.options...)
			if err != nil {
				return err
			}
			server.noteEffects(b)
			return a.showInfo(b)
		})
	}
}

// confirmLimits asks for confirmation if a new configuration would remove revisions.
func (a *app) confirmLimits(b backend.Bucket, cfg kv.Config) error {
	if a.force {
		return nil
	}
	// Scripts rely on lowering the limit of an evicting stream without --force.
	isScripted := a.onServer() && b.Config().Evict && !a.ui.InTerminal
	loss, err := backend.Loss(a.ctx, b, cfg, cfg.Evict && !isScripted)
	if err != nil || loss == "" {
		return err
	}
	return a.confirm("Remove %s from bucket %s?", loss, a.bucket)
}

// addConfig adds the configuration flags, which are named as in "nats kv". It returns a function
// that applies the given flags to a configuration.
func (c *command) addConfig() func(kv.Config) kv.Config {
	history := option(c, "history", "keep this `number` of revisions of each key, up to 64; a new bucket keeps 1", parseHistory)
	ttl := option(c, "ttl", "expire revisions after this `duration`, such as 90s or 7d; 0 is never", parseDuration)
	markerTTL := option(c, "marker-ttl", "leave a marker for this `duration` when a key expires; 0 leaves none", parseDuration)
	deletedTTL := option(c, "delete-marker-ttl", "remove the markers of deleted keys after this `duration`; 0 keeps them", parseDuration)
	valueSize := sizeOption(c, "max-value-size", "limit the `size` of a value, such as 64KiB; -1 is no limit", parseValueSize)
	bucketSize := sizeOption(c, "max-bucket-size", "limit the `size` of the bucket, such as 10MiB; -1 is no limit", parseBucketSize)
	description := option(c, "description", "describe the bucket with this `text`", anyText)
	metadata := c.Flags().StringToString("metadata", nil, "set all `metadata`, such as team=blue,tier=2, or none")
	flag := c.Flag("metadata")
	flag.Value, flag.DefValue = canBeEmpty{flag.Value}, ""
	return func(cfg kv.Config) kv.Config {
		history.assign(&cfg.History)
		ttl.assign(&cfg.TTL)
		markerTTL.assign(&cfg.LimitMarkerTTL)
		deletedTTL.assign(&cfg.DeleteMarkerTTL)
		valueSize.assign(&cfg.MaxValueSize)
		bucketSize.assign(&cfg.MaxBytes)
		description.assign(&cfg.Description)
		if flag.Changed {
			cfg.Metadata = *metadata
		}
		return cfg
	}
}

// configFlags returns the flags of "kv add" that reproduce a configuration, except for marker TTLs
// and the rarer settings of streams.
func configFlags(cfg kv.Config) (flags []string) {
	add := func(isSet bool, flag string, value any) {
		if isSet {
			flags = append(flags, flag, fmt.Sprint(value))
		}
	}
	add(cfg.History > 1, "--history", cfg.History)
	add(cfg.TTL > 0, "--ttl", cfg.TTL)
	add(cfg.MaxValueSize > 0, "--max-value-size", cfg.MaxValueSize)
	add(cfg.MaxBytes > 0, "--max-bucket-size", cfg.MaxBytes)
	add(cfg.Description != "", "--description", cfg.Description)
	stream := natskv.StreamOfConfig(cfg)
	add(stream.Storage == jetstream.MemoryStorage, "--storage", "memory")
	add(stream.Replicas > 1, "--replicas", stream.Replicas)
	if stream.Compression != jetstream.NoCompression {
		flags = append(flags, "--compress")
	}
	if cfg.Evict {
		flags = append(flags, "--evict")
	}
	for _, name := range slices.Sorted(maps.Keys(backend.UserMetadata(cfg.Metadata))) {
		pair := name + "=" + cfg.Metadata[name]
		if strings.Count(pair, "=") > 1 { // the flag then parses its value as CSV
			pair = `"` + strings.ReplaceAll(pair, `"`, `""`) + `"`
		}
		add(true, "--metadata", pair)
	}
	return flags
}

// canBeEmpty wraps a flag value so that it accepts the empty string.
type canBeEmpty struct{ pflag.Value }

func (f canBeEmpty) Set(text string) error {
	if text == "" {
		return nil
	}
	return f.Value.Set(text)
}

func (a *app) promote(c *command) {
	c.Use = "promote <bucket>"
	c.Short = "Turn a replica into an ordinary bucket"
	c.Long = `Turn a replica, the local copy of a bucket on a server, into an ordinary bucket.
It keeps all revisions, accepts writes, and stops following the server. Nothing
is sent to the server.`
	c.Example = "  kv promote settings --dir /var/lib/app/buckets"
	c.run = func([]string) error {
		return a.withDB(writing, func(db *kv.DB) error {
			_, err := db.Promote(a.ctx, a.bucket)
			return a.missingBucket(backend.Directory(db), err)
		})
	}
}
