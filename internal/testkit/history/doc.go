// Package history records the requests and results that clients of a tier observe, and checks them
// for consistency violations. It is intended for fault-injection tests.
//
//	rec := history.New()
//	tier := rec.Client("c1", "member", member.Tier) // a tiers.Tier that records calls
//	...
//	err := rec.Check(history.Options{}) // nil, or a *Violation with the calls around it
//
// The checks treat the tier as a black box. Most of them use the zxid of each result: zxids claim a
// total order of all changes, and a claimed order can be verified in one pass, for commits,
// sessions and watches. Transactions and linearizable reads of single paths also get an independent
// check that ignores zxids, in which porcupine searches for any order that explains the results
// (Horn and Kroening, Faster linearizability checking via P-compositionality, 2015).
//
// A Recorder works in testing/synctest bubbles, because it only reads the clock and never waits.
package history
