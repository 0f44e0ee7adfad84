package proof

import (
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/kvtest"
	"github.com/revkv/kv/store/filestore/vfs/crashfs"
)

var rewrite = flag.Bool("rewrite", false, "record the model's answers for the scripts that are not in NATS")

// The model follows the specification.
func TestModel(t *testing.T) {
	if *rewrite {
		require.NoError(t, Rewrite("../../kvtest/spec", func(s kvtest.Script) kvtest.Place {
			if !s.NotInNATS {
				return nil
			}
			return NewModel(time.Now())
		}))
		return
	}
	kvtest.Run(t, func(testing.TB) kvtest.Place { return NewModel(time.Now()) })
}

// Buckets in a directory follow the specification.
func TestFiles(t *testing.T) {
	kvtest.Run(t, func(t testing.TB) kvtest.Place { return onDisk(t, crashfs.New()) })
}
