package seam

import "time"

// NoteCreated records the creation time that the origin of a *kv.Replica now reports, and that other
// servers may report up to skew later. It follows [Forward]. Earlier positions stay valid.
var NoteCreated func(replica any, created time.Time, skew time.Duration)
