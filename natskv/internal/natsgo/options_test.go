package natsgo

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/revkv/kv/natskv/internal/jserr"
)

// The structs of the client's options have exactly the fields that this module reads.
func TestStructsOfTheClient(t *testing.T) {
	for name, row := range map[string]struct {
		option any
		want   []string
	}{
		"watch": {jetstream.MetaOnly(), []string{
			"ignoreDeletes bool", "includeHistory bool", "updatesOnly bool", "metaOnly bool", "resumeFromRevision uint64",
		}},
		"delete": {jetstream.LastRevision(1), []string{"purge bool", "revision uint64", "ttl time.Duration"}},
		"create": {jetstream.KeyTTL(1), []string{"ttl time.Duration"}},
	} {
		t.Run(name, func(t *testing.T) {
			require.True(t, isOption(reflect.TypeOf(row.option)))
			of := reflect.TypeOf(row.option).In(0).Elem()
			var fields []string
			for field := range of.Fields() {
				fields = append(fields, fmt.Sprint(field.Name, " ", field.Type))
			}
			assert.Equal(t, row.want, fields)
		})
	}
}

// Programs can define types for options, and embed them in structs at any depth.
type (
	namedOption struct {
		jetstream.WatchOpt
		name string
	}
	nested     struct{ *namedOption }
	unexported struct{ namedOption }
	olderThan  struct {
		jetstream.DeleteMarkersOlderThan
	}
	deepAndFlat struct {
		namedOption
		jetstream.WatchOpt
	}
	wide struct{ Described }

	// Described is an interface of a program.
	Described interface {
		jetstream.WatchOpt
		String() string
	}
)

func (o namedOption) String() string { return o.name }

func TestReadWatch(t *testing.T) {
	named := namedOption{jetstream.ResumeFromRevision(7), "seven"}
	for name, row := range map[string]struct {
		opts []jetstream.WatchOpt
		want WatchOptions
	}{
		"none": {nil, WatchOptions{}},
		"nil":  {[]jetstream.WatchOpt{nil, nil}, WatchOptions{}},
		"all": {
			[]jetstream.WatchOpt{
				jetstream.IncludeHistory(), jetstream.IgnoreDeletes(), jetstream.MetaOnly(), jetstream.ResumeFromRevision(1 << 63),
			},
			WatchOptions{IncludeHistory: true, IgnoreDeletes: true, MetaOnly: true, Resume: 1 << 63},
		},
		"updates":       {[]jetstream.WatchOpt{jetstream.UpdatesOnly()}, WatchOptions{UpdatesOnly: true}},
		"the last one":  {[]jetstream.WatchOpt{jetstream.ResumeFromRevision(3), jetstream.ResumeFromRevision(0)}, WatchOptions{}},
		"wrapped":       {[]jetstream.WatchOpt{named}, WatchOptions{Resume: 7}},
		"pointer":       {[]jetstream.WatchOpt{&named, jetstream.MetaOnly()}, WatchOptions{Resume: 7, MetaOnly: true}},
		"twice wrapped": {[]jetstream.WatchOpt{nested{&named}}, WatchOptions{Resume: 7}},
		"unexported":    {[]jetstream.WatchOpt{unexported{named}, &nested{&named}}, WatchOptions{Resume: 7}},
		"two, the deeper first": {
			[]jetstream.WatchOpt{deepAndFlat{named, jetstream.MetaOnly()}}, WatchOptions{MetaOnly: true},
		},
		"in a wider interface": {[]jetstream.WatchOpt{wide{named}}, WatchOptions{Resume: 7}},
	} {
		t.Run(name, func(t *testing.T) {
			o, err := ReadWatch(row.opts)
			require.NoError(t, err)
			assert.Equal(t, row.want, o)
		})
	}
}

// Contradicting options return the client's own error.
func TestReadContradictions(t *testing.T) {
	_, err := ReadWatch([]jetstream.WatchOpt{jetstream.UpdatesOnly(), jetstream.IncludeHistory()})
	require.ErrorIs(t, err, jetstream.ErrInvalidOption)
	require.EqualError(t, err, "nats: invalid jetstream option: include history cannot be used with updates only")
}

func TestReadWriteOptions(t *testing.T) {
	d, err := ReadDelete([]jetstream.KVDeleteOpt{jetstream.LastRevision(9), nil, jetstream.PurgeTTL(-1), jetstream.PurgeTTL(time.Hour)})
	require.NoError(t, err)
	assert.Equal(t, DeleteOptions{Revision: 9, TTL: time.Hour}, d)
	c, err := ReadCreate([]jetstream.KVCreateOpt{jetstream.KeyTTL(time.Hour), jetstream.KeyTTL(time.Minute)})
	require.NoError(t, err)
	assert.Equal(t, time.Minute, c)
	wrapped := olderThan{jetstream.DeleteMarkersOlderThan(time.Second)}
	for _, opt := range []jetstream.KVPurgeOpt{wrapped.DeleteMarkersOlderThan, &wrapped.DeleteMarkersOlderThan, wrapped, &wrapped} {
		age, err := ReadPurge([]jetstream.KVPurgeOpt{jetstream.DeleteMarkersOlderThan(1), opt})
		require.NoError(t, err)
		assert.Equal(t, time.Second, age)
	}
}

// Options of a later client. The methods of the client's option interfaces are unexported, so these
// use an interface of their own.
type (
	LaterOption  interface{ later() }
	laterStruct  struct{ metaOnly, colour bool }
	laterFunc    func(*laterStruct) error
	otherStruct  struct{ metaOnly bool }
	otherFunc    func(*otherStruct) error
	typedStruct  struct{ metaOnly int }
	typedFunc    func(*typedStruct) error
	laterNumber  int
	laterPointer struct{ LaterOption }
	hidden       = LaterOption
	laterHidden  struct{ hidden }
	strangeFunc  func(int) error
)

func (laterFunc) later()   {}
func (otherFunc) later()   {}
func (typedFunc) later()   {}
func (laterNumber) later() {}
func (strangeFunc) later() {}

func TestUnknownOption(t *testing.T) {
	meta := laterFunc(func(o *laterStruct) error { o.metaOnly = true; return nil })
	colour := laterFunc(func(o *laterStruct) error { o.colour = true; return nil })
	other := otherFunc(func(o *otherStruct) error { o.metaOnly = true; return nil })
	typed := typedFunc(func(o *typedStruct) error { o.metaOnly = 1; return nil })
	for name, row := range map[string]struct {
		opts []LaterOption
		says string
	}{
		"known":                 {[]LaterOption{meta}, ""},
		"unknown field":         {[]LaterOption{meta, colour}, "one sets colour"},
		"unknown and wrapped":   {[]LaterOption{laterPointer{colour}}, "one sets colour"},
		"no function":           {[]LaterOption{laterNumber(7)}, "natsgo.laterNumber is no option of the client"},
		"embedded out of reach": {[]LaterOption{laterHidden{meta}}, "natsgo.laterHidden is no option of the client"},
		"nothing inside":        {[]LaterOption{laterPointer{}}, "natsgo.laterPointer is no option of the client"},
		"nil function":          {[]LaterOption{laterFunc(nil)}, "natsgo.laterFunc is no option of the client"},
		"nil pointer":           {[]LaterOption{(*laterPointer)(nil)}, "*natsgo.laterPointer is no option of the client"},
		"other kind":            {[]LaterOption{meta, other}, "natsgo.otherFunc is of another kind"},
		"field of another type": {[]LaterOption{typed}, "metaOnly is of type int"},
		"strange function":      {[]LaterOption{strangeFunc(func(int) error { return nil })}, "natsgo.strangeFunc is no option"},
	} {
		t.Run(name, func(t *testing.T) {
			var set bool
			err := readOptions("LaterOption", row.opts, []field{{"metaOnly", &set}})
			if row.says == "" {
				require.NoError(t, err)
				assert.True(t, set)
				return
			}
			require.ErrorIs(t, err, jserr.ErrUnknownOption)
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.ErrorContains(t, err, row.says)
		})
	}
	var set bool
	err := readOptions("LaterOption", []LaterOption{meta}, []field{{"metaOnly", &set}, {"gone", &set}})
	require.ErrorIs(t, err, jserr.ErrUnknownOption)
	require.ErrorContains(t, err, "have no field gone")
}
