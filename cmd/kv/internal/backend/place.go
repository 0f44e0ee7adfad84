package backend

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/revkv/kv/internal/outer/onserver"
)

// A Place says where a bucket is, and which rules follow from that.
type Place struct {
	// IsShared means that another process holds the directory, and carries out the writes.
	IsShared bool
	// OnServer means that each read and each write is a request, so several writes are not atomic.
	OnServer bool
	// OnNATS means that the server is a nats-server. In all other places, the engine decides
	// about sizes, expiry and trimming.
	OnNATS bool
	// IsPlain means an ordinary NATS bucket on a server, and not one of natskv.OpenCluster: see
	// onserver.IsDatabase.
	IsPlain bool
	// IsMirror means that the writes go to another bucket, which has its own size limit.
	IsMirror bool
	// CanRevive means that an older value of a key can return when the newest one expires.
	CanRevive bool
	// TTLRemovesHistory means that a value with a TTL removes the earlier revisions of its key.
	TTLRemovesHistory bool
	// HasTransactions means that the bucket accepts atomic batches.
	HasTransactions bool

	// Replicas is the number of servers that the stream asks for, or 0 in a directory.
	Replicas int
	// Depth is how many revisions of a key are kept. A stream can keep more than Config.History can
	// express.
	Depth int64
}

// IsReplicated reports whether several members of a cluster store the bucket.
func (p Place) IsReplicated() bool { return p.OnNATS && p.Replicas > 1 }

// Place implements [Bucket].
func (b Local) Place() Place {
	return Place{HasTransactions: true, Depth: int64(max(b.Config().History, 1))}
}

func (b sharedBucket) Place() Place {
	place := b.Local.Place()
	place.IsShared = true
	return place
}

// Place implements [Bucket].
func (b *Remote) Place() Place {
	stream := b.StreamConfig()
	place := Place{
		OnServer: true, OnNATS: b.onNATS, IsPlain: !b.isDatabase, IsMirror: stream.Mirror != nil,
		CanRevive:         b.onNATS && !b.isDatabase && b.keepsHistory() && stream.AllowMsgTTL,
		TTLRemovesHistory: b.isDatabase && stream.AllowRollup,
		HasTransactions:   stream.AllowAtomicPublish,
		Replicas:          stream.Replicas, Depth: stream.MaxMsgsPerSubject,
	}
	if place.Depth <= 0 {
		place.Depth = math.MaxInt64
	}
	return place
}

// isNATS reports whether the server is a nats-server, and not one of natskv.
func (s *Server) isNATS() bool { return s.conn.ConnectedServerName() != onserver.OwnServerName }

// Adjustments say how a place has departed from what the calls through one [Bucket] asked for. A
// directory whose lock this process holds makes none.
type Adjustments struct {
	TTL      *TTLChange   // the first TTL that a server has changed, or nil
	History  string       // what a TTL has meant for the history of its key, or ""
	Omitted  []string     // the headers that were left out, because a server would act on them
	Replaced []string     // the headers that the holder of a shared directory has replaced
	Settings []Difference // in a bucket that UpdateBucket or Receive has returned
}

// A TTLChange is a TTL that a server has replaced without reporting it.
type TTLChange struct{ Requested, Effective time.Duration }

// Adjustments implements [Bucket].
func (b Local) Adjustments() Adjustments { return Adjustments{} }

func (b sharedBucket) Adjustments() Adjustments { return Adjustments{Replaced: namesIn(b.replaced)} }

// Adjustments implements [Bucket].
func (b *Remote) Adjustments() Adjustments {
	a := Adjustments{TTL: b.changedTTL.Load(), Omitted: namesIn(&b.omittedHeaders), Settings: b.sideEffects}
	if note := b.historyNote.Load(); note != nil {
		a.History = *note
	}
	return a
}

// namesIn returns the elements of a set of names in ascending order.
func namesIn(set *sync.Map) (names []string) {
	for name := range set.Range {
		names = append(names, name.(string))
	}
	slices.Sort(names)
	return names
}
