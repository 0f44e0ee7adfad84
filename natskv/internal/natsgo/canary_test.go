package natsgo_test

import (
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// The exported names of the client that this module was made for. If one of these tests fails, the
// client has new ones. Find out what they need before you add them here. A new method of an
// interface compiles, but panics until it is implemented: see TestImplementationsEmbedInterfaces.

// The options, by the interface that a bucket accepts.
func TestOptionsOfTheClient(t *testing.T) {
	assert.Equal(t, map[string][]string{
		"WatchOpt":    {"IgnoreDeletes", "IncludeHistory", "MetaOnly", "ResumeFromRevision", "UpdatesOnly"},
		"KVCreateOpt": {"KeyTTL"},
		"KVDeleteOpt": {"LastRevision", "PurgeTTL"},
		"KVPurgeOpt":  {"DeleteMarkersOlderThan"},
	}, optionsIn(jetstreamPackage(t)))
	assert.Equal(t, map[string][]string{
		"WatchOpt":  {"Context", "ContextOpt", "IgnoreDeletes", "IncludeHistory", "MetaOnly", "UpdatesOnly"},
		"DeleteOpt": {"LastRevision"},
		"PurgeOpt":  {"Context", "ContextOpt", "DeleteMarkersOlderThan"},
	}, optionsIn(natsPackage(t)))
}

// The methods of the types through which the client shows a database.
func TestMethodsOfTheClient(t *testing.T) {
	now, old := jetstreamPackage(t), natsPackage(t)
	status := "Bucket Bytes Config History IsCompressed LimitMarkerTTL Metadata TTL Values BackingStore"
	for name, want := range map[string]string{
		"KeyValueManager": "KeyValue CreateKeyValue UpdateKeyValue CreateOrUpdateKeyValue DeleteKeyValue KeyValueStoreNames " +
			"KeyValueStores",
		"KeyValue": "Bucket Create Delete Get GetRevision History Keys ListKeys ListKeysFiltered Purge PurgeDeletes Put PutString " +
			"Status Update Watch WatchAll WatchFiltered",
		"KeyValueStatus":       status,
		"KeyValueBucketStatus": status + " StreamInfo",
		"KeyValueEntry":        "Bucket Created Delta Key Operation Revision Value",
		"KeyWatcher":           "Stop Updates",
		"KeyLister":            "Keys Stop",
		"KeyValueLister":       "Error Status",
		"KeyValueNamesLister":  "Error Name",
	} {
		assert.ElementsMatch(t, strings.Fields(want), methodsOf(now, name), name)
	}
	status = "Bucket Bytes Config History IsCompressed TTL Values BackingStore"
	for name, want := range map[string]string{
		"KeyValueManager": "KeyValue CreateKeyValue DeleteKeyValue KeyValueStoreNames KeyValueStores",
		"KeyValue": "Bucket Create Delete Get GetRevision History Keys ListKeys Purge PurgeDeletes Put PutString Status Update " +
			"Watch WatchAll WatchFiltered",
		"KeyValueStatus":       status,
		"KeyValueBucketStatus": status + " StreamInfo",
		"KeyValueEntry":        "Bucket Created Delta Key Operation Revision Value",
		"KeyWatcher":           "Context Error Stop Updates",
		"KeyLister":            "Error Keys Stop",
	} {
		assert.ElementsMatch(t, strings.Fields(want), methodsOf(old, name), name)
	}
}

// All other exported names in the client's files about buckets.
func TestNamesOfTheClient(t *testing.T) {
	constants := []string{"AllKeys", "KeyValueDelete", "KeyValueMaxHistory", "KeyValuePurge", "KeyValuePut"}
	own := []string{
		"KeyLister", "KeyValue", "KeyValueBucketStatus", "KeyValueConfig", "KeyValueEntry", "KeyValueManager", "KeyValueOp",
		"KeyValueStatus", "KeyWatcher",
	}
	assert.ElementsMatch(t, slices.Concat(constants, own, []string{"KeyValueLister", "KeyValueNamesLister"}),
		otherNamesIn(jetstreamPackage(t)))
	errs := []string{
		"ErrBadBucket", "ErrBucketNotFound", "ErrHistoryToLarge", "ErrInvalidBucketName", "ErrInvalidKey", "ErrKeyDeleted",
		"ErrKeyExists", "ErrKeyNotFound", "ErrKeyRevisionMismatch", "ErrKeyValueConfigRequired", "ErrKeyWatcherTimeout", "ErrNoKeysFound",
	}
	assert.ElementsMatch(t, slices.Concat(constants, own, errs), otherNamesIn(natsPackage(t)))
}

func jetstreamPackage(t *testing.T) *client {
	t.Helper()
	return load(t, "github.com/nats-io/nats.go/jetstream")
}

func natsPackage(t *testing.T) *client {
	t.Helper()
	return load(t, "github.com/nats-io/nats.go")
}

// A client is the compiled form of one of its packages.
type client struct {
	*types.Package
	files *token.FileSet
}

func load(t *testing.T, path string) *client {
	t.Helper()
	files := token.NewFileSet()
	compiled, err := importerFor(t, files, path).Import(path)
	require.NoError(t, err)
	return &client{compiled, files}
}

// importerFor returns an importer of some compiled packages and their dependencies.
func importerFor(t *testing.T, files *token.FileSet, paths ...string) types.Importer {
	t.Helper()
	compiled := map[string]string{}
	for line := range strings.Lines(goList(t, append([]string{"-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}, paths...)...)) {
		path, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		compiled[path] = file
	}
	return importer.ForCompiler(files, "gc", func(path string) (io.ReadCloser, error) { return os.Open(compiled[path]) })
}

func goList(t *testing.T, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", append([]string{"list"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	require.NoError(t, err)
	return string(out)
}

// exported returns the exported objects of the package.
func (c *client) exported() (objects []types.Object) {
	for _, name := range c.Scope().Names() {
		if o := c.Scope().Lookup(name); o.Exported() {
			objects = append(objects, o)
		}
	}
	return objects
}

// kinds returns the option types that the methods of a bucket accept.
func (c *client) kinds() map[string]*types.Interface {
	kinds := map[string]*types.Interface{}
	for m := range c.Scope().Lookup("KeyValue").Type().Underlying().(*types.Interface).Methods() {
		s := m.Signature()
		if !s.Variadic() {
			continue
		}
		last := s.Params().At(s.Params().Len() - 1).Type().(*types.Slice).Elem()
		if named, ok := last.(*types.Named); ok {
			kinds[named.Obj().Name()] = named.Underlying().(*types.Interface)
		}
	}
	return kinds
}

// isOption reports whether an exported object is an option or returns one.
func isOption(o types.Object, kind *types.Interface) bool {
	provided := []types.Type{o.Type()}
	if f, ok := o.(*types.Func); ok {
		provided = nil
		for v := range f.Signature().Results().Variables() {
			provided = append(provided, v.Type())
		}
	}
	return slices.ContainsFunc(provided, func(t types.Type) bool {
		return types.Implements(t, kind) || types.Implements(types.NewPointer(t), kind)
	})
}

// optionsIn returns the names of the options of each kind, without the kinds themselves.
func optionsIn(c *client) map[string][]string {
	found := map[string][]string{}
	kinds := c.kinds()
	for _, o := range c.exported() {
		for name, kind := range kinds {
			if kinds[o.Name()] == nil && isOption(o, kind) {
				found[name] = append(found[name], o.Name())
			}
		}
	}
	return found
}

// methodsOf returns the names of the exported methods of T and *T.
func methodsOf(c *client, name string) (names []string) {
	of := c.Scope().Lookup(name).Type()
	if !types.IsInterface(of) {
		of = types.NewPointer(of)
	}
	for m := range types.NewMethodSet(of).Methods() {
		if m.Obj().Exported() {
			names = append(names, m.Obj().Name())
		}
	}
	return names
}

// otherNamesIn returns the exported names in the files about buckets, without options.
func otherNamesIn(c *client) (names []string) {
	options := slices.Concat(slices.Collect(maps.Values(optionsIn(c)))...)
	kinds := c.kinds()
	for _, o := range c.exported() {
		file := filepath.Base(c.files.Position(o.Pos()).Filename)
		if strings.HasPrefix(file, "kv") && kinds[o.Name()] == nil && !slices.Contains(options, o.Name()) {
			names = append(names, o.Name())
		}
	}
	return names
}
