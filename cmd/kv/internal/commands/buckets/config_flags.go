package buckets

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	humanize "github.com/dustin/go-humanize"
	"github.com/spf13/pflag"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/cli"
)

// addConfig adds the configuration flags, which are named as in "nats kv". It returns a function
// that applies the given flags to a configuration.
func addConfig(c *cli.Command) func(kv.Config) kv.Config {
	history := cli.Option(c, "history", "keep this `number` of revisions of each key, up to 64; a new bucket keeps 1", parseHistory)
	ttl := cli.Option(c, "ttl", "expire revisions after this `duration`, such as 90s or 7d; 0 is never", cli.ParseDuration)
	markerTTL := cli.Option(c, "marker-ttl", "leave a marker for this `duration` when a key expires; 0 leaves none", cli.ParseDuration)
	deletedTTL := cli.Option(c, "delete-marker-ttl", "remove the markers of deleted keys after this `duration`; 0 keeps them", cli.ParseDuration)
	valueSize := sizeOption(c, "max-value-size", "limit the `size` of a value, such as 64KiB; -1 is no limit", parseValueSize)
	bucketSize := sizeOption(c, "max-bucket-size", "limit the `size` of the bucket, such as 10MiB; -1 is no limit", parseBucketSize)
	description := cli.Option(c, "description", "describe the bucket with this `text`", anyText)
	metadata := c.Flags().StringToString("metadata", nil, "set all `metadata`, such as team=blue,tier=2, or none")
	flag := c.Flag("metadata")
	flag.Value, flag.DefValue = canBeEmpty{flag.Value}, ""
	return func(cfg kv.Config) kv.Config {
		history.Assign(&cfg.History)
		ttl.Assign(&cfg.TTL)
		markerTTL.Assign(&cfg.LimitMarkerTTL)
		deletedTTL.Assign(&cfg.DeleteMarkerTTL)
		valueSize.Assign(&cfg.MaxValueSize)
		bucketSize.Assign(&cfg.MaxBytes)
		description.Assign(&cfg.Description)
		if flag.Changed {
			cfg.Metadata = *metadata
		}
		return cfg
	}
}

// canBeEmpty wraps a flag value so that it accepts the empty string.
type canBeEmpty struct{ pflag.Value }

func (f canBeEmpty) Set(text string) error {
	if text == "" {
		return nil
	}
	return f.Value.Set(text)
}

func parseHistory(text string) (uint8, error) {
	n, err := strconv.ParseUint(text, 10, 8)
	if err != nil {
		return 0, fmt.Errorf("it is a number such as 7, from 1 to %d", kv.MaxHistory)
	}
	return uint8(n), nil
}

// parseSize parses a number of bytes with an optional unit. -1 is no limit.
func parseSize(text string, limit uint64) (int64, error) {
	n, err := humanize.ParseBytes(text)
	switch {
	case text == "-1":
		return -1, nil
	case err != nil && strings.HasPrefix(err.Error(), "too large"), err == nil && n > limit:
		return 0, fmt.Errorf("the maximum is %s, and -1 is no limit", humanize.IBytes(limit))
	case err != nil, strings.Contains(text, ","): // humanize would read 1,5GB as 15GB
		return 0, errors.New("a size is a number of bytes such as 65536, 64KiB or 10MB, and -1 is no limit")
	}
	return int64(n), nil
}

// sizeOption adds an optional size. It prints a note if the nats tool reads another size.
func sizeOption[T int32 | int64](c *cli.Command, name, usage string, parse func(string) (T, error)) *cli.Optional[T] {
	return cli.Option(c, name, usage, func(text string) (T, error) {
		size, err := parse(text)
		if parts := decimalSize.FindStringSubmatch(text); err == nil && size > 0 && parts != nil {
			c.Env.UI.Remarkf("Note: --%s %s is %s bytes; for the size that nats sets, write %s%siB",
				name, text, humanize.Comma(int64(size)), parts[1], strings.ToUpper(parts[2]))
		}
		return size, err
	})
}

// decimalSize matches a size whose unit is a power of 1000 here, and of 1024 in the nats tool.
var decimalSize = regexp.MustCompile(`(?i)^\s*([\d.]+)\s*([kmgt])b?\s*$`)

func parseBucketSize(text string) (int64, error) { return parseSize(text, math.MaxInt64) }

// parseValueSize accepts 2 GiB, although the maximum of a configuration is one byte less.
func parseValueSize(text string) (int32, error) {
	n, err := parseSize(text, math.MaxInt32+1)
	return int32(min(n, math.MaxInt32)), err
}

func anyText(text string) (string, error) { return text, nil }
