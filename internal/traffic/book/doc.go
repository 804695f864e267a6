// Package book aggregates request counts, errors, bytes and latencies by operation, path, client,
// session, identity, tag and agent. It implements "strata top" and the
// console's traffic view.
//
//	b := book.New()
//	b.Add(&traffic.Request{For: 1, At: time.Now(), Op: "getData", Path: "/config/app"})
//	report := b.Report(20)
//
// A [Book] uses bounded memory for any number of paths and clients by tracking only the busiest
// ones. A [Recorder] keeps a sliding window of the last hour, and [Merge] combines those of
// several members.
package book
