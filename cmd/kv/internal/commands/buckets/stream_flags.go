package buckets

import (
	"errors"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/spf13/cobra"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/cmd/kv/internal/cli"
	"github.com/revkv/kv/cmd/kv/internal/settings"
)

// serverFlags are the flags for the settings of a bucket's stream. A directory applies those that
// have a field in kv.Config, and records or rejects the others. They are named as in "nats kv".
type serverFlags struct {
	*cli.Command
	options []backend.BucketOption
}

// addServerConfig adds the flags that "kv add" and "kv edit" share.
func addServerConfig(c *cli.Command) *serverFlags {
	f := &serverFlags{Command: c}
	setting(f, "replicas", "store the bucket on this `number` of servers of a NATS cluster", settings.ParseReplicas,
		func(s *jetstream.StreamConfig, n int) { s.Replicas = n })
	f.toggle("transactions", settings.TransactionsUsage, func(s *jetstream.StreamConfig, on bool) {
		if on && c.Env.OnServer() { // a directory always has transactions
			backend.Transactions(s)
		}
	})
	f.toggle("evict", "drop the oldest revisions of a full bucket instead of rejecting writes", setEviction)
	f.toggle("no-evict", "reject writes to a full bucket", func(s *jetstream.StreamConfig, on bool) { setEviction(s, !on) })
	f.toggle("compress", "compress values on disk", setCompression)
	f.toggle("no-compress", "stop compressing the bucket", func(s *jetstream.StreamConfig, on bool) { setCompression(s, !on) })
	setting(f, "cluster", "place the bucket in the cluster of this `name`", anyText,
		func(s *jetstream.StreamConfig, name string) { editCopy(&s.Placement).Cluster = name })
	var tags []string
	setting(f, "tags", "place the bucket on servers with this `tag`; can be repeated", func(tag string) (string, error) {
		if tag != "" {
			tags = append(tags, tag)
		}
		return tag, nil
	}, func(s *jetstream.StreamConfig, _ string) { editCopy(&s.Placement).Tags = tags })
	setting(f, "republish-source", "republish the writes to this `subject`", cli.NotEmpty,
		func(s *jetstream.StreamConfig, subject string) { editCopy(&s.RePublish).Source = subject })
	setting(f, "republish-destination", "republish writes under this `subject`", cli.NotEmpty,
		func(s *jetstream.StreamConfig, subject string) { editCopy(&s.RePublish).Destination = subject })
	f.toggle("republish-headers", "republish only headers, without values",
		func(s *jetstream.StreamConfig, on bool) { editCopy(&s.RePublish).HeadersOnly = on })
	c.PreRunE = func(*cobra.Command, []string) error { // before a directory is created
		if c.Env.OnServer() {
			return nil
		}
		return backend.CheckDirectoryOptions(f.options)
	}
	return f
}

// creationFlags are the names of the flags of addCreationFlags.
var creationFlags = []string{"storage", "mirror", "mirror-domain", "source"}

// addCreationFlags adds the flags for settings that only a new bucket can get.
func (f *serverFlags) addCreationFlags() {
	setting(f, "storage", "the `type` of storage on a server: file or memory", parseStorage,
		func(s *jetstream.StreamConfig, storage jetstream.StorageType) { s.Storage = storage })
	setting(f, "mirror", "on a NATS server, mirror this `bucket`", cli.NotEmpty,
		func(s *jetstream.StreamConfig, name string) { editCopy(&s.Mirror).Name = name })
	setting(f, "mirror-domain", "the JetStream `domain` of the mirrored bucket", cli.NotEmpty,
		func(s *jetstream.StreamConfig, domain string) { editCopy(&s.Mirror).Domain = domain })
	setting(f, "source", "on a NATS server, copy the writes of this `bucket`; can be repeated", cli.NotEmpty,
		func(s *jetstream.StreamConfig, name string) {
			s.Sources = append(s.Sources, &jetstream.StreamSource{Name: name})
		})
	f.MarkFlagsMutuallyExclusive("mirror", "source")
}

// setting adds a flag whose parsed value is applied to the stream of the bucket.
func setting[T any](f *serverFlags, name, usage string, parse func(string) (T, error), set func(*jetstream.StreamConfig, T)) {
	f.Flags().Func(name, usage, func(text string) error {
		value, err := parse(text)
		f.options = append(f.options, func(s *jetstream.StreamConfig) { set(s, value) })
		return err
	})
}

// toggle adds a setting that needs no value.
func (f *serverFlags) toggle(name, usage string, set func(*jetstream.StreamConfig, bool)) {
	f.Flags().BoolFunc(name, usage, func(text string) error {
		on, err := strconv.ParseBool(text)
		f.options = append(f.options, func(s *jetstream.StreamConfig) { set(s, on) })
		return err
	})
}

// editCopy replaces a pointer, which may be nil or shared, with one to a copy, and returns that.
func editCopy[T any](p **T) *T {
	edited := new(T)
	if *p != nil {
		*edited = **p
	}
	*p = edited
	return edited
}

func setEviction(s *jetstream.StreamConfig, on bool) {
	s.Discard = jetstream.DiscardNew
	if on {
		s.Discard = jetstream.DiscardOld
	}
}

func setCompression(s *jetstream.StreamConfig, on bool) {
	s.Compression = jetstream.NoCompression
	if on {
		s.Compression = jetstream.S2Compression
	}
}

func parseStorage(text string) (jetstream.StorageType, error) {
	switch text {
	case "file", "f":
		return jetstream.FileStorage, nil
	case "memory", "m":
		return jetstream.MemoryStorage, nil
	}
	return 0, errors.New("it is file or memory")
}

// noteEffects tells the user if the flags have had another effect on a bucket than they ask for.
func (f *serverFlags) noteEffects(b backend.Bucket) {
	if backend.WithFields(kv.Config{}, f.options).Evict && b.Config().MaxBytes <= 0 {
		f.Env.UI.Remarkf("Note: --evict has no effect until the bucket has a --max-bucket-size")
	}
	settings.NoteDifferences(f.Env.UI, "the server also changes", b.Adjustments().Settings)
	wanted, place := backend.WithOptions(jetstream.StreamConfig{}, f.options), b.Place()
	if wanted.AllowAtomicPublish && !place.HasTransactions {
		f.Env.UI.Remarkf("Note: the server has ignored --transactions, which needs a newer version")
	}
	if !place.OnServer && wanted.Storage != jetstream.FileStorage {
		f.Env.UI.Remarkf("Note: a directory stores files; --storage applies once the bucket moves to a server")
	}
}
