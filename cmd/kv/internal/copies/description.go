package copies

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/revkv/kv/cmd/kv/internal/backend"
	"github.com/revkv/kv/internal/outer/natsstore"
)

// A Description has the settings of a stream, and its number of consumers. It comes from the file
// backup.json of a server backup, or from the directory of the stream in a server store.
type Description struct {
	Config backend.Settings
	State  struct {
		Consumers int `json:"consumer_count"`
	}
	created time.Time // when the stream was created; zero for a server backup
}

// Replicas returns the number of replicas of the stream, or 0 if the settings omit it.
func (d Description) Replicas() int {
	n, _ := strconv.Atoi(fmt.Sprint(d.Config[replicasSetting]))
	return n
}

const replicasSetting = "num_replicas"

// ReadDescription reads the description of a stream in a backup or a store.
func ReadDescription(dir string) (d Description, err error) {
	if KindOf(dir) == ServerStore {
		return readStoredDescription(dir)
	}
	data, err := os.ReadFile(filepath.Join(dir, "backup.json"))
	if err != nil {
		return d, err
	}
	return d, json.Unmarshal(data, &d)
}

func readStoredDescription(dir string) (d Description, err error) {
	data, err := backend.NATSKV.ReadSettings(dir)
	if err != nil {
		return d, err
	}
	var meta struct{ Created time.Time }
	if err := errors.Join(json.Unmarshal(data, &meta), json.Unmarshal(data, &d.Config)); err != nil {
		return d, err
	}
	delete(d.Config, "Created") // it is not a setting
	d.created = meta.Created
	d.State.Consumers = natsstore.Consumers(dir)
	return d, nil
}
