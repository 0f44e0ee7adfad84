// Package seam gives the other modules of revkv access to functions of package kv that are not part
// of its API. Package kv sets the variables when it is initialized.
package seam

// KeepEveryWrite makes a *kv.Tx commit each of its later writes as a revision, as Apply does. The
// atomic batches of NATS clients need that together with conditions on the whole bucket.
var KeepEveryWrite func(tx any)
