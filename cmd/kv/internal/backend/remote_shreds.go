package backend

import (
	"context"
	"errors"
	"strings"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/outer/onserver"
	"github.com/revkv/kv/internal/seam"
)

// ErrNoMarks means that a server is a nats-server, or a server of an earlier release.
var ErrNoMarks = errors.New("the server cannot keep the marks of shreds")

// askForMarks makes a request that only a server of natskv knows.
func (s *Server) askForMarks(bucket string, request func(*onserver.Stream) error) error {
	if s.isNATS() {
		return ErrNoMarks
	}
	err := request(s.onServer(bucket, ""))
	if err != nil && strings.Contains(err.Error(), "is not supported") {
		return ErrNoMarks
	}
	return s.explain(err)
}

// Shreds implements [Backend].
func (s *Server) Shreds(ctx context.Context, name string) (held seam.HeldShreds, err error) {
	err = s.askForMarks(name, func(stream *onserver.Stream) (err error) {
		held, err = stream.Shreds(ctx)
		return err
	})
	if err == ErrNoMarks {
		return seam.HeldShreds{}, nil
	}
	return held, err
}

// Shreds implements [Bucket].
func (b *Remote) Shreds(ctx context.Context) (seam.ShredMarks, error) {
	if b.StreamConfig().Metadata[onserver.ShredsKey] == "" { // it had none when it was opened
		return nil, nil
	}
	held, err := b.server.Shreds(ctx, b.Name())
	return held.Marks, err
}

// InheritShreds implements [Bucket].
func (b *Remote) InheritShreds(ctx context.Context, marks seam.ShredMarks) error {
	return b.server.askForMarks(b.Name(), func(stream *onserver.Stream) error { return stream.InheritShreds(ctx, marks) })
}

// Shred implements [Bucket].
func (b *Remote) Shred(context.Context, []string) (int, error) {
	return 0, &kv.BucketError{Op: "shred", Bucket: b.Name(), Err: errors.ErrUnsupported}
}
