package power

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/rpc"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/internal/proof"
	"github.com/revkv/kv/kvtest"
)

// steps is the number of operations on each bucket in a session.
const steps = 45

// smallSegments is a segment size with which LoadOnDemand applies to small buckets.
const smallSegments = 4 << 10

// A session is one process of the random workload. It has a concurrent writer for each bucket.
type session struct {
	workload
	process
	history *history
}

// runLibrary runs four sessions. The second recovers from a kill, and the last uses the key tables of
// the third.
func (w workload) runLibrary(t *testing.T, m *mount, h *history, rng *rand.Rand) {
	for _, kind := range []string{"killed", "closed", "on demand", "on demand"} {
		s := session{w, startProcess(t, m), h}
		err := s.run(kind == "killed", kind == "on demand", rng)
		s.stop()
		require.NoError(t, err, "session %q", kind)
	}
}

func (s session) run(kill, onDemand bool, rng *rand.Rand) error {
	options := Options{Policy: s.policy, SegmentSize: pick[int64](rng, 8<<10, 24<<10, 32<<20), OnDemand: onDemand}
	if onDemand {
		options.SegmentSize = smallSegments
	}
	if err := s.Call("server.Open", options, &none{}); err != nil {
		return err
	}
	s.history.promise(database, nil, true)
	if !onDemand { // these calls would load the buckets
		if err := s.resume(); err != nil {
			return err
		}
		if err := s.startBackup(rng); err != nil {
			return err
		}
	}
	if err := s.writeAll(kill, !onDemand, rng); err != nil || kill {
		return err
	}
	if !onDemand {
		if err := s.save(repository, "CloseBackup"); err != nil {
			return err
		}
	}
	return s.save(database, "Close")
}

// resume continues the history from the states that a kill or a power cut has left.
func (s session) resume() error {
	var found contents
	if err := s.Call("server.Contents", none{}, &found); err != nil {
		return err
	}
	for _, bucket := range buckets {
		state, err := s.history.find(database, bucket, found[bucket])
		if err != nil {
			return err
		}
		s.history.begin(bucket, "open", state.model)
		s.history.acknowledge(bucket, s.durable)
	}
	return nil
}

// startBackup starts a backup once the first bucket exists. That bucket is never deleted, so the
// backup always recognizes the database.
func (s session) startBackup(rng *rand.Rand) error {
	if err := s.newWriter(buckets[0], rng.Uint64()).step(); err != nil {
		return err
	}
	return s.call("StartBackup")
}

// save calls a method after which a place must have all operations that had returned.
func (s session) save(place, method string) error {
	return s.history.save(place, func() error { return s.call(method) })
}

// writeAll runs the writers. It kills the process when the first has finished, and the others are busy.
func (s session) writeAll(kill, backups bool, rng *rand.Rand) error {
	results := make(chan error)
	buckets := buckets
	if !s.crowded {
		buckets = buckets[:fewBuckets]
	}
	for _, bucket := range buckets {
		w := s.newWriter(bucket, rng.Uint64())
		w.backups = backups && bucket == buckets[0]
		go func() { results <- w.run() }()
	}
	errs := []error{<-results}
	if kill {
		s.stop()
	}
	for range len(buckets) - 1 {
		err := <-results
		if !kill || errors.Is(err, errWrongAnswer) || errors.As(err, new(rpc.ServerError)) {
			errs = append(errs, err) // any other error is the broken connection
		}
	}
	return errors.Join(errs...)
}

var errWrongAnswer = errors.New("the answer differs from the model's")

// A writer runs random operations on one bucket and on its model.
type writer struct {
	session
	bucket    string
	backups   bool // it also saves points
	generator proof.Generator
	rng       *rand.Rand
}

func (s session) newWriter(bucket string, seed uint64) *writer {
	rng := rand.New(rand.NewPCG(seed, 0))
	skip := strings.Fields("get get-revision history keys entries dump status buckets watch read stop " +
		"sleep reopen copy-bucket create-bucket create-or-update-bucket")
	if bucket == buckets[0] {
		skip = append(skip, "delete-bucket") // see startBackup
	}
	profile := proof.Profile{Skip: skip, Values: pick(rng, 40, 600, 600, 9000)}
	generator := proof.Generator{Model: s.history.model(bucket), Choose: rng.IntN, Profile: profile}
	return &writer{session: s, bucket: bucket, generator: generator, rng: rng}
}

func (w *writer) run() error {
	for range steps {
		if err := w.step(); err != nil {
			return err
		}
	}
	return nil
}

func (w *writer) step() error {
	_, exists := w.generator.Newest(kvtest.DefaultBucket)
	switch percent := w.rng.IntN(100); {
	case exists && w.crowded && w.rng.IntN(10) > 0: // most other steps write nothing, or end the journal
		return w.do(kvtest.Op{Do: "put", Key: pick(w.rng, "a", "b", "c"), Value: strings.Repeat("x", w.rng.IntN(w.generator.Values))})
	case !exists || percent < 80:
		return w.do(w.generator.Next())
	case percent < 88:
		return w.submit()
	case percent < 91:
		return w.Call("server.Compact", w.bucket, &none{})
	case percent < 93 || !w.backups:
		return w.save(database, "Sync")
	}
	return w.save(repository, "SaveBackup")
}

// begin runs an operation on the model. It returns the operation for the database, with its answer.
func (w *writer) begin(op kvtest.Op) (step kvtest.Step, changed bool) {
	proof.MakeTimeIndependent(&op)
	w.vary(&op)
	op.Bucket = kvtest.DefaultBucket
	answer := w.generator.Do(op)
	changed = w.history.begin(w.bucket, op.Do, w.generator.Model)
	op.Bucket = w.bucket
	return kvtest.Step{Op: op, Answer: answer}, changed
}

// vary replaces the values of a generator, which repeat one letter. Zeros look like preallocated
// space, and random bytes show which part of a value is stale. In the first bucket it also removes
// the limits that prevent loading on demand.
func (w *writer) vary(op *kvtest.Op) {
	if w.bucket == buckets[0] {
		op.TTL, op.MaxBytes = 0, 0
	}
	value := make([]byte, len(op.Value))
	alphabet := pick(w.rng, 1, 256, 256)
	for i := range value {
		value[i] = byte(w.rng.IntN(alphabet))
	}
	op.Value = string(value)
	for i := range op.Batch {
		w.vary(&op.Batch[i])
	}
}

func (w *writer) do(op kvtest.Op) error {
	step, changed := w.begin(op)
	var answer string
	if err := w.Call("server.Do", step.Op, &answer); err != nil {
		return err
	}
	if answer != step.Answer {
		return fmt.Errorf("%w: %.80v: %q instead of %q", errWrongAnswer, step.Op, answer, step.Answer)
	}
	alwaysDurable := changed && (configures(op) || op.Do == "delete-bucket")
	w.history.acknowledge(w.bucket, w.durable || alwaysDurable)
	return nil
}

// submit has several puts in progress at once.
func (w *writer) submit() error {
	var puts []kvtest.Op
	var want, got []string
	for _, key := range []string{"a", "b", "c", "a"} {
		step, _ := w.begin(kvtest.Op{Do: "put", Key: key, Value: strings.Repeat("x", w.rng.IntN(w.generator.Values))})
		puts = append(puts, step.Op)
		want = append(want, step.Answer)
	}
	if err := w.Call("server.Submit", puts, &got); err != nil {
		return err
	}
	if !slices.Equal(got, want) {
		return fmt.Errorf("%w: submit to %s: %q instead of %q", errWrongAnswer, w.bucket, got, want)
	}
	w.history.acknowledge(w.bucket, w.durable)
	return nil
}
