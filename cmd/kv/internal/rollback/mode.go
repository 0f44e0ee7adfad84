package rollback

// A Mode is a way to plan a rollback.
type Mode uint8

const (
	// FromHistory compares the keys with an earlier revision of their bucket.
	FromHistory Mode = iota
	// FromBackup compares them with one state of a backup.
	FromBackup
	// ByWrites follows the single writes of a range, in the bucket and in a repository.
	ByWrites
)

// Mode returns the way to plan the rollback of a selection, with or without a backup.
func (s *Selection) Mode(hasBackup bool) Mode {
	hasFields := len(s.Fields) > 0
	switch {
	case hasFields && hasBackup: // any backup has the earlier fields
		return FromBackup
	case hasFields, len(s.By) > 0, s.Merges:
		return ByWrites
	case hasBackup:
		return FromBackup
	}
	return FromHistory
}
