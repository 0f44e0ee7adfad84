package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/natsgo"
	"github.com/revkv/kv/natskv/internal/streamcfg"
	"github.com/revkv/kv/store"
)

// defaultMarkerAge is the age from which the client's PurgeDeletes removes markers.
const defaultMarkerAge = 30 * time.Minute

// PurgeDeletes removes the history of deleted keys.
//
// The client's purges name no revision and never check the stream, so they remove concurrent writes,
// and the values of a bucket that is recreated during the call. So PurgeDeletes sends its own, unless
// the handle is a wrapper, which must see the call, or the options are unknown. It then fails if the
// client would take a key for a pattern.
func (o *Origin) PurgeDeletes(ctx context.Context, b jetstream.KeyValue, opts []jetstream.KVPurgeOpt) error {
	handle := natsgo.HandleOf(b)
	age, err := natsgo.ReadPurge(opts)
	if handle == nil || err != nil {
		if err := o.checkMarkers(ctx); err != nil {
			return err
		}
		return b.PurgeDeletes(ctx, opts...)
	}
	stream := StreamOf(o.js, handle.Stream, handle.ReadPrefix)
	purger, err := onserver.NewPurger(ctx, stream)
	if err != nil {
		return o.purgeError(err)
	}
	markers, err := listMarkers(ctx, stream, cmp.Or(age, defaultMarkerAge))
	if err != nil {
		return o.purgeError(err)
	}
	_, err = purger.PurgeAll(ctx, markers)
	return o.purgeError(err)
}

// checkMarkers returns an error if a deleted key has a wildcard.
func (o *Origin) checkMarkers(ctx context.Context) error {
	cfg, err := o.streamConfig(ctx)
	if err != nil {
		return err
	}
	markers, err := listMarkers(ctx, StreamOf(o.js, cfg.Name, streamcfg.SubjectsOf(cfg).Written()), 0)
	if err != nil {
		return o.purgeError(err)
	}
	if i := slices.IndexFunc(markers, onserver.Marker.IsPattern); i >= 0 {
		why := fmt.Sprintf(`the client would take the deleted key %q for a pattern; use "kv compact"`, markers[i].Key)
		return jserr.Unsupported("PurgeDeletes through a wrapper", why)
	}
	return nil
}

// purgeError is ClientError, and names the call if the client would not.
func (o *Origin) purgeError(err error) error {
	if errors.Is(err, onserver.ErrReplaced) {
		return fmt.Errorf("natskv: purge deletes in bucket %q: %w", o.name, ClientError(err))
	}
	return ClientError(err)
}

// listMarkers returns the markers of the deleted keys. Those that are younger than age stay.
func listMarkers(ctx context.Context, stream *onserver.Stream, age time.Duration) ([]onserver.Marker, error) {
	markers := map[string]onserver.Marker{}
	for m, err := range stream.List(ctx, onserver.Query{Pattern: ">", MetaOnly: true}) {
		if err != nil {
			return nil, err
		}
		key := strings.TrimPrefix(m.Subject, stream.Prefix)
		delete(markers, key)
		if m.Header.Operation() != store.Put {
			stays := age >= 0 && time.Since(m.Created) < age
			markers[key] = onserver.Marker{Key: key, Revision: m.Revision, Created: m.Created, Stays: stays}
		}
	}
	return slices.Collect(maps.Values(markers)), nil
}
