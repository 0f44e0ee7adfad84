package place

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
)

// patience is how long a server may take to accept a connection, or to answer one request.
const patience = 5 * time.Second

// A Server is the buckets of a NATS server, or of a program that serves its own.
type Server struct {
	conn *nats.Conn
	js   jetstream.JetStream
}

// Connect connects to a server, or to one of several whose addresses are separated by commas.
func Connect(url string, opts ...nats.Option) (*Server, error) {
	conn, err := nats.Connect(url, append([]nats.Option{nats.Name("kv"), nats.Timeout(patience), nats.MaxReconnects(3)}, opts...)...)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(patience))
	if err != nil {
		conn.Close()
		return nil, err
	}
	return &Server{conn, js}, nil
}

// Close ends the connection.
func (s *Server) Close() error {
	s.conn.Close()
	return nil
}

// BucketNames implements [Place].
func (s *Server) BucketNames(ctx context.Context) (names []string, err error) {
	list := s.js.KeyValueStoreNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	slices.Sort(names)
	return names, unavailable(list.Error())
}

// Buckets implements [Place].
func (s *Server) Buckets(ctx context.Context) (all []kv.Status, err error) {
	list := s.js.KeyValueStores(ctx)
	for st := range list.Status() {
		all = append(all, statusOf(st))
	}
	slices.SortFunc(all, func(a, b kv.Status) int { return strings.Compare(a.Config.Bucket, b.Config.Bucket) })
	return all, unavailable(list.Error())
}

// Bucket implements [Place].
func (s *Server) Bucket(ctx context.Context, name string) (_ Bucket, err error) {
	b := &Remote{server: s}
	if b.client, err = s.js.KeyValue(ctx, name); err == nil {
		b.opened, err = b.client.Status(ctx)
	}
	if err == nil {
		b.stream, err = s.js.Stream(ctx, "KV_"+name)
	}
	if err != nil {
		return nil, bucketError("open bucket", name, err)
	}
	return b, nil
}

// CreateBucket implements [Place].
func (s *Server) CreateBucket(ctx context.Context, cfg kv.Config) (Bucket, error) {
	return s.configure(ctx, "create bucket", s.js.CreateKeyValue, jetstream.KeyValueConfig{Bucket: cfg.Bucket}, cfg)
}

// UpdateBucket implements [Place]. What a server knows of the bucket beyond a [kv.Config], such as
// replicas, stays as it is.
func (s *Server) UpdateBucket(ctx context.Context, cfg kv.Config) (Bucket, error) {
	b, err := s.Bucket(ctx, cfg.Bucket)
	if err != nil {
		return nil, err
	}
	return s.configure(ctx, "update bucket", s.js.UpdateKeyValue, b.(*Remote).opened.Config(), cfg)
}

// configure changes what a [kv.Config] has in a configuration of the client, and sends that.
func (s *Server) configure(
	ctx context.Context, op string, send func(context.Context, jetstream.KeyValueConfig) (jetstream.KeyValue, error),
	c jetstream.KeyValueConfig, cfg kv.Config,
) (Bucket, error) {
	if cfg.DeleteMarkerTTL > 0 {
		return nil, fmt.Errorf("%w: a server keeps the markers of deleted keys until they are purged", errors.ErrUnsupported)
	}
	c.Description, c.History, c.TTL, c.LimitMarkerTTL = cfg.Description, cfg.History, cfg.TTL, cfg.LimitMarkerTTL
	c.MaxValueSize, c.MaxBytes, c.Metadata = cfg.MaxValueSize, cfg.MaxBytes, cfg.Metadata
	if _, err := send(ctx, c); err != nil {
		return nil, bucketError(op, cfg.Bucket, err)
	}
	return s.Bucket(ctx, cfg.Bucket)
}

// DeleteBucket implements [Place].
func (s *Server) DeleteBucket(ctx context.Context, name string) error {
	return bucketError("delete bucket", name, s.js.DeleteKeyValue(ctx, name))
}

// Limits implements [Place].
func (s *Server) Limits(cfg kv.Config) Limits {
	return Limits{valueLimit(cfg, s.conn.MaxPayload()), cfg.LimitMarkerTTL > 0}
}

// serverMetadata begins the names of the metadata that belong to a server.
const serverMetadata = "_nats."

// statusOf returns a status of the client as one of the engine. Keys counts all keys, also those with a
// marker, because a server does not tell them apart.
func statusOf(s jetstream.KeyValueStatus) kv.Status {
	c := s.Config()
	metadata := maps.Clone(c.Metadata)
	maps.DeleteFunc(metadata, func(name, _ string) bool { return strings.HasPrefix(name, serverMetadata) })
	if len(metadata) == 0 {
		metadata = nil
	}
	st := kv.Status{
		Config: kv.Config{
			Bucket: s.Bucket(), Description: c.Description, History: c.History, MaxValueSize: c.MaxValueSize, MaxBytes: c.MaxBytes,
			TTL: c.TTL, LimitMarkerTTL: c.LimitMarkerTTL, Metadata: metadata,
		},
		Values: int(s.Values()), Bytes: int64(s.Bytes()),
	}
	if s, ok := s.(*jetstream.KeyValueBucketStatus); ok {
		info := s.StreamInfo()
		st.Created, st.DiskSize = info.Created, int64(info.State.Bytes)
		st.Newest, st.Keys = info.State.LastSeq, int(min(info.State.NumSubjects, math.MaxInt32))
		if info.State.Msgs > 0 {
			st.Oldest, st.OldestCreated, st.NewestCreated = info.State.FirstSeq, info.State.FirstTime, info.State.LastTime
		}
	}
	return st
}
