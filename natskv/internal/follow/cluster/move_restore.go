package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv/internal/follow/replica"
	"github.com/revkv/kv/natskv/internal/jserr"
	"github.com/revkv/kv/natskv/internal/serve/server"
	"github.com/revkv/kv/natskv/internal/streamcfg"
)

// A move must create the whole bucket or none. But nats-server creates the stream of a restore with
// the first chunk, and keeps what it has received if the restore fails. Clients could open that
// stream, and take a part of the data for the bucket. So the stream is restored as a draft, with a
// configuration that no client accepts as a bucket, and that accepts no writes of keys: see
// [streamcfg.Draft]. One update then gives it the real configuration, which commits the move:
//
//	STREAM.RESTORE   chunk ... chunk   empty chunk   add the replicas   STREAM.UPDATE
//
// After a failure the draft is deleted. It has a random ID, by which the move tells it from the
// stream of another client. A server of natskv restores atomically, and needs no draft.

const (
	maxChunk = 256 << 10

	// responseTimeout limits the wait for each response of a restore, which cannot be repeated. The
	// last one gets more time, because a server may only then process the backup.
	responseTimeout = 30 * time.Second
	slowestRestore  = 1 << 20 // bytes per second

	// stallTimeout is how long a server waits for the next chunk.
	stallTimeout = 5 * time.Second

	// cleanupTimeout is how long a move continues after an interruption, to leave nothing behind.
	cleanupTimeout = 10 * time.Second
)

// A restore is the transfer of one backup.
type restore struct {
	remote   *remote
	backup   *streamBackup
	account  *jetstream.AccountInfo // from before the restore
	progress *progress
	id       string // of the draft; empty if there is none

	requested  bool   // the server may have begun the restore
	chunks     string // the subject of the chunks, once the server has begun
	ended      bool   // the empty chunk was sent
	committing bool   // the update was sent
}

// restore creates the stream of a backup, or leaves none.
func (r *remote) restore(ctx context.Context, b *streamBackup, p *progress) error {
	account, err := retry(ctx, r, "INFO", r.js.AccountInfo)
	if err != nil {
		return err
	}
	if err := r.beginSending(); err != nil {
		return err
	}
	defer r.sending.Done()
	isUnplaced, err := r.tryTiers(ctx, b, account, p)
	if isUnplaced && b.restores && b.dropCluster(r.nc.ConnectedClusterName()) {
		isUnplaced, err = r.tryTiers(ctx, b, account, p)
	}
	if isUnplaced {
		return &placementError{placement: *b.stream.Placement, cause: err}
	}
	return err
}

// tryTiers restores a backup with the replicas that the account accepts. isUnplaced means that the
// cluster has found no servers for the placement, as opposed to too few for the added replicas.
func (r *remote) tryTiers(ctx context.Context, b *streamBackup, account *jetstream.AccountInfo, p *progress) (isUnplaced bool, err error) {
	attempt := func(id string, replicas int) (bool, error) {
		b.stream.Replicas = replicas
		t := &restore{remote: r, backup: b, account: account, progress: p, id: id}
		err := t.runOrAbandon(ctx)
		return b.stream.Placement != nil && t.chunks == "" && hasCode(err, codeNoPeers), err
	}
	if r.nc.ConnectedServerId() == server.ID {
		return attempt("", max(r.Replicas, 1))
	}
	isUnplaced, err = attempt(rand.Text(), 1) // see move_replicas.go
	wanted := r.replicasFor(b)
	_, isRejected := errors.AsType[*jetstream.APIError](err)
	_, hasTier := account.Tiers[tierOf(wanted)]
	if isRejected && hasTier && b.stream.Replicas != wanted { // the tier of one replica can be missing or full
		return attempt(rand.Text(), wanted)
	}
	return isUnplaced, err
}

func (t *restore) runOrAbandon(ctx context.Context) error {
	patient, cancel := t.remote.outlast(ctx, cleanupTimeout)
	defer cancel()
	err := t.run(ctx, patient)
	if err == nil || !t.requested {
		return err
	}
	return t.abandon(patient, err)
}

// outlast returns a context that is done some time after ctx, or after the database has closed.
func (r *remote) outlast(ctx context.Context, by time.Duration) (context.Context, context.CancelFunc) {
	patient, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		defer cancel()
		select {
		case <-ctx.Done():
		case <-r.life.Done():
		case <-patient.Done():
		}
		select {
		case <-time.After(by):
		case <-patient.Done():
		}
	}()
	return patient, cancel
}

// run performs the restore. It checks ctx between the steps, but waits for each response with
// patient, which outlasts ctx, so that a cancelled move knows what it has to clean up.
func (t *restore) run(ctx, patient context.Context) error {
	if err := t.remote.interruption(ctx); err != nil {
		return err
	}
	if err := t.begin(patient); err != nil {
		return err
	}
	if err := t.upload(ctx, patient); err != nil {
		return err
	}
	if t.id == "" {
		return nil
	}
	if err := t.replicate(patient); err != nil {
		return err
	}
	if err := t.awaitQuorum(ctx); err != nil {
		return err
	}
	t.committing = true
	_, err := t.update(patient, t.backup.stream)
	return err
}

func (t *restore) update(ctx context.Context, cfg jetstream.StreamConfig) (jetstream.Stream, error) {
	return retry(ctx, t.remote, "STREAM.UPDATE."+cfg.Name, func(ctx context.Context) (jetstream.Stream, error) {
		return t.remote.js.UpdateStream(ctx, cfg)
	})
}

func (t *restore) begin(ctx context.Context) error {
	request, err := json.Marshal(map[string]any{"config": t.draft(), "state": t.backup.state})
	if err != nil {
		return err
	}
	subject := replica.APIPrefix(t.remote.js.Options()) + ".STREAM.RESTORE." + t.backup.stream.Name
	t.chunks, err = t.exchange(ctx, subject, request, responseTimeout)
	t.requested = err == nil || errors.Is(err, errNoResponse)
	if hasCode(err, jserr.CodeRestoreNameInUse) {
		return nameReserved(t.backup.bucket)
	}
	return err
}

// draft returns the configuration with which the stream is restored.
func (t *restore) draft() jetstream.StreamConfig {
	if t.id == "" {
		return t.backup.stream
	}
	return streamcfg.Draft(t.backup.stream, t.id)
}

// exchange sends a request once, and returns the subject that the response names, if any.
func (t *restore) exchange(ctx context.Context, subject string, request []byte, timeout time.Duration) (next string, err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	known := t.remote.nc.LastError()
	go func() { // a server reports a denial only to the connection
		for t.remote.denial(known, subject) == nil && ctx.Err() == nil {
			select {
			case <-time.After(firstTimeout):
			case <-ctx.Done():
			}
		}
		cancel()
	}()
	reply, err := t.deliver(ctx, subject, request)
	if err != nil {
		if denied := t.remote.denial(known, subject); denied != nil {
			return "", denied
		}
		return "", fmt.Errorf("%w: %v", errNoResponse, err)
	}
	if len(reply.Data) == 0 {
		return "", nil
	}
	var response struct {
		Error   *jetstream.APIError `json:"error"`
		Subject string              `json:"deliver_subject"`
	}
	if err := json.Unmarshal(reply.Data, &response); err != nil {
		return "", fmt.Errorf("%w: %v", errNoResponse, err)
	}
	if response.Error != nil {
		return "", withInnerCode(response.Error)
	}
	return response.Subject, nil
}

// deliver sends a request, and repeats it for a while if nobody has received it. In a cluster, the
// subject of the chunks can become known to the client before it does to the client's server.
func (t *restore) deliver(ctx context.Context, subject string, request []byte) (*nats.Msg, error) {
	for began := time.Now(); ; {
		reply, err := t.remote.nc.RequestWithContext(ctx, subject, request)
		if !errors.Is(err, nats.ErrNoResponders) || time.Since(began) > stallTimeout {
			return reply, err
		}
		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// withInnerCode gives the error of a failed restore the code of its cause, with which its text
// ends.
func withInnerCode(err *jetstream.APIError) error {
	for _, code := range append(slices.Collect(maps.Keys(remedies)), jserr.CodeRestoreNameInUse) {
		if strings.HasSuffix(err.Description, fmt.Sprintf("(%d)", code)) {
			err.ErrorCode = code
		}
	}
	return err
}

// upload sends the file, and returns when the server has restored it.
func (t *restore) upload(ctx, patient context.Context) error {
	t.progress.begin(uploadPhase)
	chunk := make([]byte, min(maxChunk, t.remote.nc.MaxPayload()/2))
	for sent := int64(0); ; {
		if err := t.remote.interruption(ctx); err != nil {
			return err
		}
		if sent == t.backup.size {
			return t.end(patient, responseTimeout+time.Duration(t.backup.state.Bytes/slowestRestore)*time.Second)
		}
		n, err := t.backup.file.ReadAt(chunk, sent)
		if err != nil && err != io.EOF || n == 0 {
			return err
		}
		if _, err := t.exchange(patient, t.chunks, chunk[:n], responseTimeout); err != nil {
			return err
		}
		sent += int64(n)
		t.progress.set(sent, t.backup.size)
	}
}

func (t *restore) end(ctx context.Context, timeout time.Duration) error {
	t.ended = true
	_, err := t.exchange(ctx, t.chunks, nil, timeout)
	return err
}

// abandon removes what a failed restore has created, and returns the error of the move.
func (t *restore) abandon(ctx context.Context, cause error) error {
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	name := t.backup.bucket
	if t.id == "" && t.ended && errors.Is(cause, errNoResponse) {
		return outcomeUnknown(opMove, name, cause)
	}
	if t.id != "" && t.chunks != "" && !t.ended {
		_ = t.end(ctx, 2*firstTimeout) // the server then stops without waiting for more chunks
	}
	info, err := t.lookUp(ctx)
	isOther := err == nil && (t.id == "" || streamcfg.MoveOf(&info.Config) != t.id)
	isRejection := errors.As(cause, new(*jetstream.APIError))
	switch {
	case t.committing && !isRejection && (isOther || err != nil):
		// The update removes the ID of the draft, so the stream may be the result of this move.
		return outcomeUnknown(opMove, name, cause)
	case isOther:
		return &kv.BucketError{Op: opMove, Bucket: name, Err: kv.ErrBucketExists}
	case t.id == "":
		return cause
	case err != nil && t.chunks == "", hasCode(cause, jserr.CodeRestoreNameInUse):
		return cause // the name may belong to another client
	}
	// A cluster keeps the name of a failed restore reserved, even if it reports no stream.
	err = t.remote.js.DeleteStream(ctx, t.backup.stream.Name)
	if err == nil || errors.Is(err, jetstream.ErrStreamNotFound) {
		return cause
	}
	err = fmt.Errorf("%w; the incomplete stream may remain (%v): %s", cause, err, releaseAdvice(name))
	if isInterruption(cause) {
		return outcomeUnknown(opMove, name, err)
	}
	return err
}

// lookUp requests the stream info once. It also works after the database has closed.
func (t *restore) lookUp(ctx context.Context) (*jetstream.StreamInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*firstTimeout)
	defer cancel()
	stream, err := t.remote.js.Stream(ctx, t.backup.stream.Name)
	if err != nil {
		return nil, err
	}
	return stream.CachedInfo(), nil
}
