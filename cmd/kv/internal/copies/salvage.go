package copies

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/revkv/kv"
	"github.com/revkv/kv/cmd/kv/internal/natsstore"
	"github.com/revkv/kv/cmd/kv/internal/paths"
	"github.com/revkv/kv/cmd/kv/internal/ui"
	"github.com/revkv/kv/internal/seam"
)

// salvage imports the intact part of a rejected stream.
func (r *Reader) salvage(db *kv.DB, rejected *seam.SalvageableError, opts seam.ImportOptions) (*kv.Bucket, error) {
	bucket, err := rejected.Salvage(seam.WithImportOptions(r.task.Ctx, opts))
	if err != nil {
		return nil, err
	}
	return db.Bucket(r.task.Ctx, bucket)
}

// repairAdvice returns a further line for the error of a stream, or "" if a repair cannot help.
func (r *Reader) repairAdvice(stream string, err error) string {
	if _, ok := errors.AsType[*seam.SalvageableError](err); !ok {
		return ""
	}
	source := stream
	if r.wholeStore != "" {
		source = r.wholeStore
	}
	target := "repaired"
	if natsstore.Is(".") || paths.IsWithin(".", source) {
		target = filepath.Join(os.TempDir(), target)
	}
	return "\nTo copy everything that is intact to a new directory: kv " +
		ui.Quoted("repair", "--dir", source, unusedName(target))
}

// unusedName returns name, with a number if a file of that name exists.
func unusedName(name string) string {
	unused := name
	for n := 2; paths.Exists(unused); n++ {
		unused = fmt.Sprint(name, "-", n)
	}
	return unused
}
