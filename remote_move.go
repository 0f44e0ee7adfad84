package kv

import "github.com/revkv/kv/internal/seam"

// natskv.Move reaches the cluster behind its arguments through the seam.
func init() {
	seam.RemoteOf = func(dbOrBucket any) any {
		if b, ok := dbOrBucket.(*Bucket); ok {
			return b.db.remote
		}
		return dbOrBucket.(*DB).remote
	}
}
