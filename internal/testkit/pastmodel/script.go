package pastmodel

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/revkv/kv"
)

const (
	bucketName = "past"

	// valueLimit is the MaxValueSize of the buckets that have one. Long values exceed it, and are
	// worth compressing.
	valueLimit = 300

	// One history in crowdEvery has crowdSize keys, which is more than any summary tells apart.
	crowdEvery = 20
	crowdSize  = 240

	// One in cacheEvery writes cacheSize keys to a bucket that evicts at cacheBytes.
	cacheEvery = 8
	cacheSize  = 20
	cacheBytes = 1500
)

// Most values of config.* are permanent, and most of job.* have a TTL.
var fewKeys = []string{"config.a", "config.b", "config.c", "job.1", "job.2", "job.3"}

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
	erase        action = "Erase"
	update       action = "UpdateBucket"
	wait         action = "wait"
)

// An action that is repeated is more likely.
var actions = []action{
	put, put, put, put, put, put, put, put, put, create, create, create,
	remove, remove, remove, remove, purge, purgeDeletes, erase, update, update, wait, wait, wait, wait,
}

type step struct {
	action   action
	key      string
	value    string        // unique in its script
	duration time.Duration // the KeyTTL, the age of the markers to purge, or the time to wait
	spared   uint64        // how many of the bucket's newest revisions an erasure leaves
	field    string        // of kv.Config, which an update changes
	setting  any           // of that field
}

func (s step) String() string {
	switch s.action {
	case erase:
		return fmt.Sprintf("%s %s except the last %d revisions of the bucket", s.action, s.key, s.spared)
	case update:
		return fmt.Sprintf("%s %s %v", s.action, s.field, s.setting)
	}
	return fmt.Sprintf("%s %s %.4s (%d bytes) %v", s.action, s.key, s.value, len(s.value), s.duration)
}

// A script is the history of one bucket.
type script struct {
	config kv.Config
	keys   []string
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

func drawScript(seed uint64) (s script) {
	random := rand.New(rand.NewPCG(seed, seed))
	switch {
	case seed%crowdEvery == crowdEvery-1:
		s = drawCrowd(random)
	case seed%cacheEvery == 0:
		s = drawCache(random)
	default:
		s = script{config: drawConfig(random), keys: fewKeys}
		s.drawSteps(random, 5+random.IntN(35))
	}
	if random.IntN(2) == 0 { // the configuration no longer shows what the bucket has lost
		s.steps = append(s.steps,
			step{action: update, field: "Evict", setting: false},
			step{action: update, field: "DeleteMarkerTTL", setting: time.Duration(0)})
	}
	return s
}

// drawSteps adds n steps of any kind.
func (s *script) drawSteps(random *rand.Rand, n int) {
	for range n {
		s.steps = append(s.steps, drawStep(random, pick(random, actions...), pick(random, s.keys...), len(s.steps)))
	}
}

func numberedKeys(n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprintf("config.%03d", i))
	}
	return keys
}

// drawCache returns a script that fills a bucket with new keys, so that eviction is the only reason
// for most missing revisions.
func drawCache(random *rand.Rand) script {
	s := script{config: drawConfig(random), keys: numberedKeys(cacheSize)}
	s.config.Evict = true
	s.config.MaxBytes = cacheBytes
	for i, key := range s.keys {
		s.steps = append(s.steps, drawStep(random, put, key, i))
	}
	s.drawSteps(random, random.IntN(5))
	return s
}

// drawCrowd returns a script with many similar keys, of which every other one is only overwritten.
// Its bucket does not evict, because the record would read all keys after each step.
func drawCrowd(random *rand.Rand) script {
	s := script{config: drawConfig(random), keys: numberedKeys(crowdSize)}
	s.config.History = pick[uint8](random, 3, 5, 10)
	s.config.MaxBytes = 0
	s.config.Evict = false
	add := func(a action, key string) { s.steps = append(s.steps, drawStep(random, a, key, len(s.steps))) }
	for _, likely := range []action{put, remove, put} {
		for _, i := range random.Perm(crowdSize) {
			switch {
			case i%2 == 0:
				add(put, s.keys[i])
			case random.IntN(8) > 0:
				add(likely, s.keys[i])
			default:
				add(pick(random, put, create, remove, purge, erase), s.keys[i])
			}
		}
	}
	s.steps = append(s.steps, step{action: wait, duration: 97 * time.Second})
	s.drawSteps(random, 5)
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

func drawStep(random *rand.Rand, a action, key string, number int) step {
	s := step{action: a}
	switch s.action {
	case wait:
		s.duration = pick(random, 37*time.Second, 97*time.Second, 197*time.Second)
	case purgeDeletes:
		s.duration = pick(random, 0, 50*time.Second)
	case update:
		s.field = pick(random, slices.Sorted(maps.Keys(settings))...)
		s.setting = pick(random, settings[s.field]...)
	case erase:
		s.key = key
		s.spared = pick[uint64](random, 0, 3, 10)
	case remove, purge:
		s.key = key
		s.duration = pick(random, 0, time.Minute)
	case put, create:
		s.key = key
		s.value = fmt.Sprintf("v%03d", number) + strings.Repeat(".", pick(random, 0, 0, 40, 40, 90, valueLimit))
		isException := random.IntN(6) == 0
		if strings.HasPrefix(s.key, "job.") != isException {
			s.duration = pick(random, time.Minute, time.Hour)
		}
	}
	return s
}
