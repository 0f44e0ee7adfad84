package memstore

import (
	"bytes"
	"maps"
	"strings"
	"sync"
	"sync/atomic"
)

// Attachments keep the attachments of a bucket in memory. The zero value is empty. The methods are
// safe for concurrent use.
type Attachments struct {
	writeMu sync.Mutex
	// data is copied on write. A map field would make the exported type Log incomparable.
	data atomic.Pointer[map[string][]byte]
}

func (a *Attachments) all() map[string][]byte {
	if all := a.data.Load(); all != nil {
		return *all
	}
	return map[string][]byte{}
}

// Attach replaces the data of a name. Empty data removes it.
func (a *Attachments) Attach(name string, data []byte) error {
	a.writeMu.Lock()
	defer a.writeMu.Unlock()
	all := maps.Clone(a.all())
	if len(data) == 0 {
		delete(all, name)
	} else {
		all[strings.Clone(name)] = bytes.Clone(data)
	}
	a.data.Store(&all)
	return nil
}

// Attachment returns the data of a name, or nil.
func (a *Attachments) Attachment(name string) ([]byte, error) {
	return bytes.Clone(a.all()[name]), nil
}
