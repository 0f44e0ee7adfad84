package diskcheck

import "github.com/revkv/kv/store"

// Directory returns the absolute path of a file store, or "" for another backend. Package filestore
// sets it when it is initialized.
var Directory func(backend store.Backend) string
