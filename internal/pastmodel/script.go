package pastmodel

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"time"

	"github.com/revkv/kv"
)

const (
	bucketName = "past"

	// valueLimit is the MaxValueSize of the buckets that have one. Long values exceed it, and are
	// worth compressing.
	valueLimit = 300
)

// Most values of config.* are permanent, and most of job.* have a TTL.
var keys = []string{"config.a", "config.b", "config.c", "job.1", "job.2", "job.3"}

// settings has the values from which each field of kv.Config is drawn. A value that is repeated is
// more likely. A field that is missing here must be in irrelevant.
var settings = map[string][]any{
	"History":         {uint8(1), uint8(2), uint8(3), uint8(5), uint8(10), uint8(kv.MaxHistory)},
	"MaxValueSize":    {int32(0), int32(0), int32(valueLimit)},
	"MaxBytes":        {int64(0), int64(0), int64(0), int64(600), int64(1500)},
	"TTL":             {time.Duration(0), time.Duration(0), time.Duration(0), 5 * time.Minute},
	"LimitMarkerTTL":  {time.Duration(0), time.Duration(0), time.Second, 45 * time.Second},
	"DeleteMarkerTTL": {time.Duration(0), time.Minute},
	"Evict":           {false, true},
	"Compression":     {false, true},
}

// irrelevant has the fields of kv.Config that do not affect which revisions a bucket retains.
var irrelevant = []string{"Bucket", "Description", "Metadata"}

type action string

const (
	put          action = "Put"
	create       action = "Create"
	remove       action = "Delete"
	purge        action = "Purge"
	purgeDeletes action = "PurgeDeletes"
	wait         action = "wait"
)

// An action that is repeated is more likely.
var actions = []action{
	put, put, put, put, put, put, put, put, put, create, create, create,
	remove, remove, remove, remove, purge, purgeDeletes, wait, wait, wait, wait,
}

type step struct {
	action   action
	key      string
	value    string        // unique in its script
	duration time.Duration // the KeyTTL, the age of the markers to purge, or the time to wait
}

func (s step) String() string {
	return fmt.Sprintf("%s %s %.4s (%d bytes) %v", s.action, s.key, s.value, len(s.value), s.duration)
}

// A script is the history of one bucket.
type script struct {
	config kv.Config
	steps  []step
}

func (s script) String() string {
	var text strings.Builder
	fmt.Fprintf(&text, "%+v", s.config)
	for _, step := range s.steps {
		fmt.Fprintf(&text, "\n\t%v", step)
	}
	return text.String()
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func drawScript(seed uint64) script {
	random := rand.New(rand.NewPCG(seed, seed))
	s := script{config: drawConfig(random)}
	for i := range 5 + random.IntN(30) {
		s.steps = append(s.steps, drawStep(random, i))
	}
	return s
}

func drawConfig(random *rand.Rand) kv.Config {
	config := kv.Config{Bucket: bucketName}
	for field, value := range reflect.ValueOf(&config).Elem().Fields() {
		if choices, found := settings[field.Name]; found {
			value.Set(reflect.ValueOf(pick(random, choices...)))
		}
	}
	return config
}

func drawStep(random *rand.Rand, number int) step {
	s := step{action: pick(random, actions...)}
	switch s.action {
	case wait:
		s.duration = pick(random, 37*time.Second, 97*time.Second, 197*time.Second)
	case purgeDeletes:
		s.duration = pick(random, 0, 50*time.Second)
	case remove, purge:
		s.key = pick(random, keys...)
		s.duration = pick(random, 0, 0, 0, time.Minute)
	case put, create:
		s.key = pick(random, keys...)
		s.value = fmt.Sprintf("v%03d", number) + strings.Repeat(".", pick(random, 0, 0, 40, 40, 90, valueLimit))
		isException := random.IntN(6) == 0
		if strings.HasPrefix(s.key, "job.") != isException {
			s.duration = pick(random, time.Minute, time.Hour)
		}
	}
	return s
}
