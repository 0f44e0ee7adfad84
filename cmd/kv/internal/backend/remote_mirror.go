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

	"github.com/revkv/kv/internal/onserver"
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

// writeRoutes returns the prefix that takes a write to the domain or the account of its stream, and
// another one to try if nothing listens there, or "". Without the prefix of its origin, the write to
// a mirror would reach a local bucket of the same name.
func (b *Remote) writeRoutes(ctx context.Context) (first, second string) {
	mirror := b.StreamConfig().Mirror
	if mirror == nil || mirror.External == nil || mirror.External.APIPrefix == "" {
		return b.server.apiPrefix, ""
	}
	external := mirror.External.APIPrefix + "."
	if mirror.External.DeliverPrefix == "" || b.acceptsWrites(ctx, mirror.Name) {
		return external, ""
	}
	return b.server.apiPrefix, external // an account can import the subjects of the origin either way
}

// send publishes a message of messageOf.
func (b *Remote) send(ctx context.Context, msg *nats.Msg) (*jetstream.PubAck, error) {
	if b.secondRoute == "" {
		return b.server.js.PublishMsg(ctx, msg)
	}
	second := b.secondRoute + strings.TrimPrefix(msg.Subject, b.server.apiPrefix)
	for _, subject := range []string{msg.Subject, second} {
		routed := &nats.Msg{Subject: subject, Header: msg.Header, Data: msg.Data}
		ack, err := b.server.js.PublishMsg(ctx, routed, jetstream.WithRetryAttempts(0))
		if !errors.Is(err, jetstream.ErrNoStreamResponse) {
			return ack, err
		}
	}
	return b.server.js.PublishMsg(ctx, msg) // with retries
}

// acceptsWrites reports whether the account has a stream of a name that is no mirror.
func (b *Remote) acceptsWrites(ctx context.Context, name string) bool {
	if name == streamName(b.Name()) || b.seesNoStream(ctx, name) {
		return false
	}
	stream, err := b.server.js.Stream(ctx, name)
	return err != nil || stream.CachedInfo().Config.Mirror == nil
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
// pattern.
func (b *Remote) checkListable(ctx context.Context, pattern string) error {
	return b.server.checkSubjects(ctx, b.StreamConfig(), b.readPrefix, pattern)
}

// checkSubjects returns an error unless each subject of a mirror that a pattern concerns is a prefix
// and a key of its own. The settings do not tell that, because the origin can be a mirror too. If the
// server does not tell it either, checkSubjects calls OnDoubt.
func (s *Server) checkSubjects(ctx context.Context, stream jetstream.StreamConfig, prefix, pattern string) error {
	if stream.Mirror == nil {
		return nil
	}
	bucket := strings.TrimPrefix(stream.Name, streamPrefix)
	if !subjectsOf(stream).CanHoldKeys() {
		return fmt.Errorf("bucket %s is a mirror whose subjects are not keys: they must begin with $KV", bucket)
	}
	coverage, err := s.onServer(bucket, prefix).Covers(ctx, pattern)
	mayMergeKeys := prefix == onserver.AnyBucket && slices.ContainsFunc(stream.Mirror.SubjectTransforms, changesKeys)
	if mayMergeKeys && coverage == onserver.Complete { // only the subjects of one bucket are distinct keys
		coverage, err = s.onServer(bucket, onserver.Subjects{Stream: stream.Name}.Written()).Covers(ctx, pattern)
		coverage = min(coverage, onserver.Doubtful)
	}
	switch {
	case err != nil:
		return s.bucketError("watch", bucket, err)
	case coverage == onserver.Partial:
		return fmt.Errorf("bucket %s %w: it has subjects that do not begin with %q; use its origin", bucket, errPartialMirror, prefix)
	case coverage == onserver.Doubtful:
		if _, isKnown := s.doubted.LoadOrStore(bucket, true); !isKnown && s.OnDoubt != nil {
			s.OnDoubt(bucket)
		}
	}
	return nil
}
