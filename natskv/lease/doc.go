// Package lease implements expiring locks and leader election on any jetstream.KeyValue, so the
// same code runs in a test, in one process and on a NATS cluster.
//
//	l, err := lease.Acquire(ctx, bucket, "report", lease.Options{Holder: "node-1", TTL: 15 * time.Second})
//	defer l.Release(ctx)
//	work(l.Context(), l.Token())
//
// # How it works
//
// The holder renews the key three times per TTL. Another candidate takes the key with a
// compare-and-swap when it is free, or has not changed for 1.1 TTLs by the candidate's own clock.
// Clocks therefore need not agree, but must run at about the same rate. The bucket needs no TTL. If
// it has one, that must not be shorter than the TTL of its leases.
//
// The command "kv lock" uses this package, so scripts and programs can share a key.
//
// # Contention
//
// Waiting candidates watch the key, and take a released lease roughly in the order of their
// arrival. A handover among 16 of them costs about 10 requests. The limits are:
//
//   - The order is approximate. A candidate with a faster link can overtake, and candidates that
//     arrive together race. If the candidates ahead have left, one handover can take a few more
//     round trips.
//   - Each waiter receives every change of the key: two per handover, and the renewals. One key
//     therefore suits dozens of candidates, not thousands.
//   - Some candidates read the key before they write it, and can win only one handover in 16
//     while others wait: those of earlier versions, those that lack the permission to watch, and
//     those whose clock differs from the server's by half a second.
//   - In a bucket with a LimitMarkerTTL, "kv lock" stores only its host name and process ID.
//     Waiters cannot derive an order from that, so they race, usually with one request each.
//
// # Failures
//
// Every request has its own timeout and is retried, and a holder recognizes its own write after a
// lost response. Candidates therefore outlast restarts and elections, and a holder keeps its lease
// if one renewal succeeds within the TTL. [Options.Logger] receives these transient errors. Errors
// that no retry can cure are returned: see [Acquire].
//
// If you wrap the bucket, embed jetstream.KeyValue in the wrapper. Otherwise a missing permission
// looks like a timeout, and is retried.
//
// # Fencing
//
// A holder that was paused or partitioned can briefly believe that it still holds the lease. Each
// lease therefore has a fencing token, which is greater than the tokens of all earlier leases of
// the key. Send the token with every request. A receiver that executes requests in [Fence.Do]
// rejects those of a deposed holder.
//
// A Fence lives in the memory of one process. To protect a key of a bucket instead, store the token
// in the value and write it with a compare-and-swap, for example with Edit of package natskv/typed:
//
//	_, err = reports.Edit(ctx, "report", func(old typed.Entry[Report]) (Report, error) {
//		if old.Value.Token > l.Token() {
//			return Report{}, lease.ErrLost // a later holder has written
//		}
//		return Report{Token: l.Token(), Text: text}, nil
//	})
//
// Such a key must not be deleted or expire, because that loses its token. Write a value that
// contains only the token instead.
//
// Tokens are revisions of the bucket. They repeat in a bucket that is recreated or restored from a
// backup, and after a power cut that loses acknowledged writes. A directory of package kv loses
// none unless it is opened with SyncEvery or SyncNever, and a NATS server loses none with
// "sync_interval: always".
//
// # Testing
//
// Package explore repeats a test with a fault at each call. Let the work take longer than the TTL,
// and set Pause in explore.Options to twice the TTL. Otherwise no fault makes a holder lose its
// lease, and the test passes even without fencing.
package lease
