package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv"
	"github.com/revkv/kv/natskv"
	"github.com/revkv/kv/natskv/natstest/internal/loopback"
)

// A client process runs one transaction for each line of its input. It reports each attempt before
// the commit is sent, so the history is complete whenever the process is killed.

// processVariable holds the processConfig that makes the test program a client process.
const processVariable = "REVKV_TEST_CLIENT"

type processConfig struct {
	Name, URL, Bucket string
	Cache             string // empty for none
	Seed              uint64
}

// A processReport is an attempt, or the end of a transaction.
type processReport struct {
	Reads, Writes []reportedVersion

	Ended   bool
	Outcome outcome
	Last    uint64
}

type reportedVersion struct {
	Key, Value string
	Revision   uint64
}

func toReported(versions []version) (reported []reportedVersion) {
	for _, v := range versions {
		reported = append(reported, reportedVersion{v.key, v.value, v.revision})
	}
	return reported
}

func fromReported(reported []reportedVersion) (versions []version) {
	for _, v := range reported {
		versions = append(versions, version{key: v.Key, value: v.Value, revision: v.Revision})
	}
	return versions
}

// killClients kills two client processes repeatedly. Each successor inherits the cache.
func killClients(r *run) {
	lives := 3
	if *long {
		lives = 12
	}
	var running sync.WaitGroup
	for i := range 2 {
		cfg := processConfig{URL: r.URL(i), Bucket: r.bucket}
		if isCached(i) {
			cfg.Cache = r.t.TempDir()
		}
		random := newRandom(r.random.Uint64())
		running.Go(func() {
			for life := range lives {
				cfg.Name = fmt.Sprintf("process%d-%d", i, life)
				cfg.Seed = random.Uint64()
				successes := callsPerPhase
				if life%3 == 1 {
					successes = 0 // it dies while it opens the bucket
				}
				assert.NoError(r.t, r.runProcess(cfg, successes, time.Duration(random.Int64N(int64(3*maxPause)))))
			}
		})
	}
	running.Wait()
	require.False(r.t, r.t.Failed())
}

// runProcess records the calls of a process, and kills it a delay after a number of successes.
func (r *run) runProcess(cfg processConfig, successes int, delay time.Duration) error {
	ctx, kill := context.WithTimeout(r.t.Context(), patience)
	defer kill()
	cmd := exec.CommandContext(ctx, os.Args[0])
	encoded, encodeErr := json.Marshal(cfg)
	cmd.Env = append(os.Environ(), processVariable+"="+string(encoded), "GORACE=halt_on_error=1")
	cmd.Stderr = os.Stderr
	input, inputErr := cmd.StdinPipe()
	output, outputErr := cmd.StdoutPipe()
	if err := errors.Join(encodeErr, inputErr, outputErr, cmd.Start()); err != nil {
		return err
	}
	reports := json.NewDecoder(output)
	scheduleKill := sync.OnceFunc(func() { time.AfterFunc(delay, kill) })
	for {
		if successes == 0 {
			scheduleKill()
		}
		result, alive := r.recordTransaction(cfg.Name, input, reports)
		if !alive {
			break
		}
		if result == succeeded {
			successes--
		}
	}
	if err := cmd.Wait(); ctx.Err() != context.Canceled {
		return fmt.Errorf("%s has exited or made no progress: %w", cfg.Name, err)
	}
	return nil
}

// recordTransaction lets a process run one transaction, and records its attempts.
func (r *run) recordTransaction(name string, input io.Writer, reports *json.Decoder) (result outcome, alive bool) {
	current := r.history.begin(name)
	_, _ = fmt.Fprintln(input) // the reports show if the process is dead
	for {
		var report processReport
		if reports.Decode(&report) != nil {
			result = discarded
			if len(current.writes) > 0 {
				result = unknown
			}
			r.history.end(current, result, 0)
			return result, false
		}
		if report.Ended {
			r.history.end(current, report.Outcome, report.Last)
			return report.Outcome, true
		}
		if len(current.reads) > 0 {
			r.history.end(current, discarded, 0)
		}
		current = &call{client: name, began: current.began, reads: fromReported(report.Reads), writes: fromReported(report.Writes)}
	}
}

// clientMain runs a client process and exits, if the environment asks for that.
func clientMain() {
	encoded := os.Getenv(processVariable)
	if encoded == "" {
		return
	}
	var cfg processConfig
	if err := json.Unmarshal([]byte(encoded), &cfg); err != nil {
		log.Fatal(err)
	}
	if err := cfg.run(); err != nil {
		log.Fatal(err)
	}
	os.Exit(0)
}

func (cfg *processConfig) run() error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	b, err := cfg.open(ctx)
	if err != nil {
		return err
	}
	c := &client{name: cfg.Name, history: newHistory(), random: newRandom(cfg.Seed)}
	reports := json.NewEncoder(os.Stdout)
	workloads := []func(*attempt) error{audit, transfer, reserve, changeDoctor, changeNurse}
	work := audit // of the state that the cache has provided
	for input := bufio.NewScanner(os.Stdin); input.Scan(); work = workloads[c.random.IntN(len(workloads))] {
		_ = c.transact(ctx, b, func(a *attempt) error { // the history has the outcome
			err := work(a)
			return errors.Join(err, reports.Encode(processReport{Reads: toReported(a.call.reads), Writes: toReported(a.call.writes)}))
		})
		last := c.history.calls[len(c.history.calls)-1]
		report := processReport{Ended: true, Outcome: last.outcome}
		if last.isCommit() {
			report.Last = last.lastRevision()
		}
		if err := reports.Encode(report); err != nil {
			return err
		}
	}
	return nil
}

func (cfg *processConfig) open(ctx context.Context) (*kv.Bucket, error) {
	var nc *nats.Conn
	err := loopback.Retry(ctx, func(context.Context) (err error) {
		nc, err = nats.Connect(cfg.URL, nats.MaxReconnects(-1))
		return err
	})
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return nil, err
	}
	var cache natskv.ClusterOption
	if cfg.Cache != "" {
		cache = natskv.ClusterCache(cfg.Cache)
	}
	db, err := natskv.OpenCluster(ctx, js, cache)
	if err != nil {
		return nil, err
	}
	return db.Bucket(ctx, cfg.Bucket)
}
