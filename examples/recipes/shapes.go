package recipes

import "encoding/json"

// A Feature is a stored struct whose shape has changed.
type Feature struct {
	Rollout int `json:"rollout"`
}

// UnmarshalJSON decodes both shapes of a feature: {"enabled": true} becomes {"rollout": 100}. A
// field that is only new needs no such code, because old values decode with its zero value.
//
// Each value gets the new field with its next write, which older versions of the program misread.
// So upgrade all readers before any writer. Keep the code for the old shape even after all values
// are rewritten, because a rollback or a restored backup brings old shapes back. Edit keeps the
// fields that the struct lacks, so "enabled" stays beside "rollout".
func (f *Feature) UnmarshalJSON(data []byte) error {
	var stored struct {
		Rollout *int `json:"rollout"`
		Enabled bool `json:"enabled"` // the old shape
	}
	if err := json.Unmarshal(data, &stored); err != nil {
		return err
	}
	switch {
	case stored.Rollout != nil:
		f.Rollout = *stored.Rollout
	case stored.Enabled:
		f.Rollout = 100
	}
	return nil
}
