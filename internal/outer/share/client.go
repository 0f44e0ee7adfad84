package share

import (
	"bufio"
	"bytes"
	"context"
	"encoding/gob"
	"fmt"
	"io"
	"time"

	"github.com/revkv/kv"
	"github.com/revkv/kv/internal/engine/shred"
	"github.com/revkv/kv/internal/outer/inside"
	"github.com/revkv/kv/internal/seam"
)

// bufferSize is the size of the writes to a stream, and of the chunks of an export.
const bufferSize = 64 << 10

// A Client makes calls on the database of a [Holder]. Its methods are those of kv.DB and kv.Bucket.
type Client struct {
	// Exchange calls send with the stream of a new call, and returns the body of the response.
	Exchange func(ctx context.Context, send func(stream io.Writer) error) ([]byte, error)

	// Replaced, if not nil, is called for each header of a written batch that the holder has replaced.
	Replaced func(name string)
}

// An encoder writes values to the stream of a call.
type encoder struct {
	*gob.Encoder
	*bufio.Writer
}

// call sends a request, followed by the values that rest encodes. rest can be nil.
func (c Client) call(ctx context.Context, r request, rest func(encoder) error) (response, error) {
	body, err := c.Exchange(ctx, func(stream io.Writer) error {
		buffer := bufio.NewWriterSize(stream, bufferSize)
		out := encoder{gob.NewEncoder(buffer), buffer}
		if err := out.Encode(r); err != nil {
			return err
		}
		if rest != nil {
			if err := rest(out); err != nil {
				return err
			}
		}
		return out.Flush()
	})
	if err != nil {
		return response{}, err
	}
	var result response
	if err := gob.NewDecoder(bytes.NewReader(body)).Decode(&result); err != nil {
		return response{}, fmt.Errorf("%w: the response is invalid: %v", kv.ErrOutcomeUnknown, err)
	}
	return result, result.Err.decode()
}

// Apply returns the first revision of the batch.
func (c Client) Apply(ctx context.Context, bucket Identity, ops ...kv.Op) (uint64, error) {
	r, err := c.call(ctx, request{Method: methodApply, Bucket: bucket.Name, Identity: &bucket, Ops: len(ops)}, func(out encoder) error {
		var flat seam.Op
		for i := range ops {
			flat = inside.KV.Flatten(&ops[i])
			if err := out.Encode(&flat); err != nil {
				return err
			}
		}
		return nil
	})
	if err == nil && c.Replaced != nil {
		for _, name := range r.Replaced {
			c.Replaced(name)
		}
	}
	return r.Revision, err
}

func (c Client) PurgeDeletes(ctx context.Context, bucket Identity, markerAge time.Duration) error {
	_, err := c.call(ctx, request{Method: methodPurgeDeletes, Bucket: bucket.Name, Identity: &bucket, MarkerAge: markerAge}, nil)
	return err
}

func (c Client) Compact(ctx context.Context, bucket Identity) error {
	_, err := c.call(ctx, request{Method: methodCompact, Bucket: bucket.Name, Identity: &bucket}, nil)
	return err
}

// CompactKeys is inside.KV.CompactKeys.
func (c Client) CompactKeys(ctx context.Context, bucket Identity, pattern, prefix string) error {
	_, err := c.call(ctx, request{Method: methodCompact, Bucket: bucket.Name, Identity: &bucket, Pattern: pattern, Prefix: prefix}, nil)
	return err
}

// Shred returns the number of backups that have saved the shred.
func (c Client) Shred(ctx context.Context, bucket Identity, patterns []string) (backups int, _ error) {
	r, err := c.call(ctx, request{Method: methodShred, Bucket: bucket.Name, Identity: &bucket, Patterns: patterns}, nil)
	return r.Backups, err
}

// InheritShreds gives a bucket the marks of an earlier history.
func (c Client) InheritShreds(ctx context.Context, bucket Identity, marks shred.Marks) error {
	_, err := c.call(ctx, request{Method: methodInherit, Bucket: bucket.Name, Identity: &bucket, Marks: marks}, nil)
	return err
}

func (c Client) CreateBucket(ctx context.Context, cfg kv.Config) error {
	_, err := c.call(ctx, request{Method: methodCreateBucket, Config: cfg}, nil)
	return err
}

// UpdateBucket changes only the settings in which edited differs from base.
func (c Client) UpdateBucket(ctx context.Context, base, edited kv.Config) error {
	_, err := c.call(ctx, request{Method: methodUpdateBucket, Base: base, Config: edited}, nil)
	return err
}

func (c Client) DeleteBucket(ctx context.Context, bucket string) error {
	_, err := c.call(ctx, request{Method: methodDeleteBucket, Bucket: bucket}, nil)
	return err
}

// Import returns the name of the new bucket, which is the exported one if as is empty.
func (c Client) Import(ctx context.Context, as string, export io.Reader) (string, error) {
	r, err := c.call(ctx, request{Method: methodImport, Bucket: as}, func(out encoder) error {
		data := make([]byte, bufferSize)
		for {
			n, readErr := export.Read(data)
			next := chunk{Data: data[:n], EOF: readErr == io.EOF}
			if !next.EOF {
				next.Err = failureOf(readErr)
			}
			if err := out.Encode(&next); err != nil || readErr != nil {
				return err
			}
			if err := out.Flush(); err != nil { // the next read may block
				return err
			}
		}
	})
	return r.Bucket, err
}
