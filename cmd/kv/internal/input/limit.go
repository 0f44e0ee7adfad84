package input

import (
	"fmt"

	"github.com/revkv/kv/cmd/kv/internal/load"
	"github.com/revkv/kv/cmd/kv/internal/ui"
)

// A Limit is a number of bytes, and what imposes it.
type Limit struct {
	Bytes  int64
	Source string
}

func (l Limit) String() string {
	return fmt.Sprintf("%d bytes (%s), the limit %s", l.Bytes, ui.Size(l.Bytes), l.Source)
}

// Within lowers a limit to what fits into memory a number of times.
func (l Limit) Within(copies int64) Limit {
	if fits := load.AvailableMemory() / copies; fits < l.Bytes {
		return Limit{Bytes: fits, Source: "for the available memory"}
	}
	return l
}
