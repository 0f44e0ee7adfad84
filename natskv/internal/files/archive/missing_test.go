package archive

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStaleIndexRevealsALostBlock(t *testing.T) {
	purge := put(5, "b", "KV-Operation: PURGE", "Nats-Rollup: sub")
	for name, c := range map[string]struct {
		config  streamConfig
		missing int
		later   []record
		isLost  bool
	}{
		"inner block":         {streamConfig{Depth: 1}, 2, []record{put(5, "e")}, true},
		"first block":         {streamConfig{Depth: 1}, 1, []record{put(5, "e")}, true},
		"partly superseded":   {streamConfig{Depth: 1}, 2, []record{put(5, "b")}, true},
		"part of the history": {streamConfig{Depth: 2}, 2, []record{put(5, "b"), put(6, "c")}, true},
		"inner, and evicting": {streamConfig{Depth: 1, Discard: "old", MaxBytes: 1}, 2, []record{put(5, "e")}, true},
		"superseded":          {streamConfig{Depth: 1}, 2, []record{put(5, "b"), put(6, "c")}, false},
		"purged and removed":  {streamConfig{Depth: 2}, 2, []record{purge, removal(3)}, false},
		"expired":             {streamConfig{Depth: 1, MaxAge: time.Hour}, 1, []record{put(5, "e")}, false},
		"evicted":             {streamConfig{Depth: 1, Discard: "old", MaxBytes: 1}, 1, []record{put(5, "e")}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := sample{config: c.config, blocks: [][]record{{put(1, "a")}, {put(2, "b"), put(3, "c")}, {put(4, "d")}}, live: []uint64{1, 2, 3, 4}}
			files := s.stopped()
			files[blockName(4)] = encodeBlock(4, c.later...)
			delete(files, blockName(c.missing))
			for _, salvage := range []bool{false, true} {
				r, err := openDir(t, files.dir(t), Options{Salvage: salvage})
				require.NoError(t, err)
				if !c.isLost {
					require.Empty(t, r.Damage())
					continue
				}
				require.Len(t, r.Damage(), 1)
				require.Regexp(t, `the blocks \[\d\] are missing: lost, or just purged`, r.Damage()[0].Err)
			}
		})
	}
}
