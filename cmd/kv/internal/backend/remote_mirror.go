package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
)

// A mirror is read from its own stream, and written through its origin. This file rejects the calls
// that would then miss keys, or reach others.

var errPartialMirror = errors.New("is a mirror whose keys cannot all be listed or watched")

// checkWritable returns an error if a write could reach another key than a read of the same name.
func (b *Remote) checkWritable() error {
	switch mirror := b.StreamConfig().Mirror; {
	case mirror == nil:
		return nil
	case !strings.HasPrefix(mirror.Name, streamPrefix):
		return fmt.Errorf("bucket %s cannot be written: it is a mirror of the stream %s, which is not a bucket", b.Name(), mirror.Name)
	case slices.ContainsFunc(mirror.SubjectTransforms, changesKeys):
		return fmt.Errorf("bucket %s is a mirror that changes the names of keys: write to its origin, the bucket %s",
			b.Name(), strings.TrimPrefix(mirror.Name, streamPrefix))
	}
	return nil
}

// changesKeys reports whether a transform does more than select keys and rename their bucket.
func changesKeys(t jetstream.SubjectTransformConfig) bool {
	if t.Destination == "" || t.Destination == cmp.Or(t.Source, ">") {
		return false
	}
	source := t.Source
	destination := strings.NewReplacer(" ", "", "{{Wildcard(", "{{wildcard(").Replace(t.Destination)
	for n := 1; strings.Contains(source, "*"); n++ { // spell the wildcards of both sides as $1, $2
		source = strings.Replace(source, "*", fmt.Sprint("$", n), 1)
		destination = strings.ReplaceAll(destination, fmt.Sprintf("{{wildcard(%d)}}", n), fmt.Sprint("$", n))
	}
	from, wasKey := onserver.CutKey(source, onserver.AnyBucket)
	to, isKey := onserver.CutKey(destination, onserver.AnyBucket)
	return !wasKey || !isKey || from != to
}

// writeRoute returns the prefix that takes a write to the domain or the account of its stream.
// Without that of its origin, the write to a mirror would reach a local bucket of the same name.
// isOptional says that the account may import the subjects of the origin without the prefix.
func (b *Remote) writeRoute(ctx context.Context) (route string, isOptional bool) {
	mirror := b.StreamConfig().Mirror
	if mirror == nil || mirror.External == nil || mirror.External.APIPrefix == "" {
		return b.server.apiPrefix, false
	}
	route = mirror.External.APIPrefix + "."
	if mirror.External.DeliverPrefix == "" { // another domain
		return route, false
	}
	if b.seesNoStream(ctx, mirror.Name) {
		return b.server.apiPrefix, false // an account can import the subjects of the origin as they are
	}
	namesake, err := b.server.js.Stream(ctx, mirror.Name)
	return route, err == nil && namesake.CachedInfo().Config.Mirror != nil // which catches no write
}

// send publishes a message. If nothing listens behind an optional route, it tries the plain subject,
// before the client's retries wait for a leader.
func (b *Remote) send(ctx context.Context, msg *nats.Msg) (*jetstream.PubAck, error) {
	if b.optionalRoute == "" {
		return b.server.publish(ctx, msg)
	}
	plain := &nats.Msg{Subject: b.server.apiPrefix + strings.TrimPrefix(msg.Subject, b.optionalRoute), Header: msg.Header, Data: msg.Data}
	for _, m := range []*nats.Msg{msg, plain} {
		ack, err := b.server.publish(ctx, m, jetstream.WithRetryAttempts(0))
		if !errors.Is(err, jetstream.ErrNoStreamResponse) {
			return ack, err
		}
	}
	return b.server.publish(ctx, msg)
}

// seesNoStream reports whether the account has no stream of a name, or the user may not read it.
func (b *Remote) seesNoStream(ctx context.Context, name string) bool {
	ctx, cancel := context.WithTimeout(ctx, b.server.timeout)
	defer cancel()
	stream := b.onServer()
	var response struct{ Error jetstream.APIError }
	err := stream.UnlessDenied(ctx, func(ctx context.Context) error {
		reply, err := stream.Conn.Call(ctx, stream.API+"STREAM.MSG.GET."+name, fmt.Appendf(nil, `{"seq":%d}`, int64(math.MaxInt64)))
		if err != nil {
			return err
		}
		return json.Unmarshal(reply.Data, &response)
	})
	return errors.Is(err, onserver.ErrReadDenied) || response.Error.ErrorCode == jetstream.JSErrCodeStreamNotFound
}

// checkListable returns an error if a listing or a watch would omit keys of a mirror that match a
// pattern. If that is unknown, it calls Server.OnDoubt.
func (b *Remote) checkListable(ctx context.Context, pattern string) error {
	if err := b.server.checkSubjects(ctx, b.StreamConfig(), b.readPrefix, pattern); err != nil {
		return err
	}
	if b.mayMergeKeys() {
		b.server.doubt(b.Name())
	}
	return nil
}

// mayMergeKeys reports whether a mirror can have the same key in the subjects of two buckets. It
// cannot if the keys of each transform begin with a token of their own.
func (b *Remote) mayMergeKeys() bool {
	if b.readPrefix != onserver.AnyBucket || !slices.ContainsFunc(b.StreamConfig().Mirror.SubjectTransforms, changesKeys) {
		return false
	}
	seen := map[string]bool{}
	for _, t := range b.StreamConfig().Mirror.SubjectTransforms {
		key, isKey := onserver.CutKey(cmp.Or(t.Destination, t.Source), onserver.AnyBucket)
		if !isKey {
			continue
		}
		token, _, _ := strings.Cut(key, ".")
		if seen[token] || strings.ContainsAny(token, "*>${") { // a wildcard
			return true
		}
		seen[token] = true
	}
	return false
}

// checkSubjects returns an error if a mirror has subjects without a prefix. The settings do not tell
// that, because the origin can be a mirror too.
func (s *Server) checkSubjects(ctx context.Context, stream jetstream.StreamConfig, prefix, pattern string) error {
	if stream.Mirror == nil {
		return nil
	}
	bucket := strings.TrimPrefix(stream.Name, streamPrefix)
	if !subjectsOf(stream).CanHoldKeys() {
		return fmt.Errorf("bucket %s is a mirror whose subjects are not keys: they must begin with $KV", bucket)
	}
	switch coverage, err := s.onServer(bucket, prefix).Covers(ctx, pattern); {
	case err != nil:
		return s.bucketError("watch", bucket, err)
	case coverage == onserver.Partial:
		return fmt.Errorf("bucket %s %w: it has subjects that do not begin with %q; use its origin", bucket, errPartialMirror, prefix)
	case coverage == onserver.Doubtful:
		s.doubt(bucket)
	}
	return nil
}

func (s *Server) doubt(bucket string) {
	if _, isKnown := s.doubted.LoadOrStore(bucket, true); !isKnown && s.OnDoubt != nil {
		s.OnDoubt(bucket)
	}
}
