package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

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

// writeRoute returns the prefix that takes a write to the domain or the account of its stream.
// Without that of its origin, the write to a mirror would reach a local bucket of the same name.
func (b *Remote) writeRoute(ctx context.Context) string {
	switch mirror := b.StreamConfig().Mirror; {
	case mirror == nil || mirror.External == nil || mirror.External.APIPrefix == "":
		return b.server.apiPrefix
	case mirror.External.DeliverPrefix != "" && b.seesNoStream(ctx, mirror.Name):
		return b.server.apiPrefix // an account can import the subjects of the origin as they are
	default:
		return mirror.External.APIPrefix + "."
	}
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

// checkSubjects returns an error unless each subject of a mirror is a prefix and a key of its own.
// The settings do not tell that, because the origin can be a mirror too. The server's time grows
// with the subjects, so a narrower pattern than ">" checks only those of its keys.
func (s *Server) checkSubjects(ctx context.Context, stream jetstream.StreamConfig, prefix, pattern string) error {
	if stream.Mirror == nil {
		return nil
	}
	bucket := strings.TrimPrefix(stream.Name, streamPrefix)
	if !subjectsOf(stream).CanHoldKeys() {
		return fmt.Errorf("bucket %s is a mirror whose subjects are not keys: they must begin with $KV", bucket)
	}
	mayMergeKeys := prefix == onserver.AnyBucket && slices.ContainsFunc(stream.Mirror.SubjectTransforms, changesKeys)
	filter := pattern
	if pattern != ">" {
		filter = onserver.AnyBucket + pattern
	} else if !mayMergeKeys && s.hasOnlySubjects(ctx, stream.Name, prefix+">") {
		return nil
	}
	mirror, err := s.js.Stream(ctx, stream.Name)
	if err != nil {
		return s.bucketError("watch", bucket, err)
	}
	info, err := mirror.Info(ctx, jetstream.WithSubjectFilter(filter))
	if err != nil {
		return s.bucketError("watch", bucket, err)
	}
	subjectOf := map[string]string{} // by key
	for _, subject := range slices.Sorted(maps.Keys(info.State.Subjects)) {
		key, isKey := onserver.CutKey(subject, prefix)
		if !isKey {
			return fmt.Errorf("bucket %s %w: its subject %q does not begin with %q; use its origin", bucket, errPartialMirror, subject, prefix)
		}
		if other, found := subjectOf[key]; found {
			return fmt.Errorf("bucket %s %w: its subjects %q and %q are the same key; use its origin", bucket, errPartialMirror, other, subject)
		}
		subjectOf[key] = subject
	}
	return nil
}

// hasOnlySubjects reports whether all subjects of a stream match a filter, without downloading them.
// It can be false in error, because a server takes the two counts one after the other.
func (s *Server) hasOnlySubjects(ctx context.Context, stream, filter string) bool {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	query, _ := json.Marshal(map[string]any{"subjects_filter": filter, "offset": math.MaxInt32}) // it cannot fail
	reply, err := s.conn.RequestWithContext(ctx, cmp.Or(s.apiPrefix, jetstream.DefaultAPIPrefix)+"STREAM.INFO."+stream, query)
	var info struct {
		Total uint64 // of the matching subjects
		State *jetstream.StreamState
	}
	return err == nil && json.Unmarshal(reply.Data, &info) == nil && info.State != nil && info.Total >= info.State.NumSubjects
}
