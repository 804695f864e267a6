// Package applications provides the programs of the application search. The other searches check
// one component's history. These programs combine several components, as a user's program does, and
// check only the invariants that such a user would state: a counter loses no increment, transfers
// preserve a total, a queue completes each job once, an index shows only states that existed, a
// snapshot of a configuration holds whole releases, and a sharded store survives a rolling restart.
//
// The programs use only the public API. In an [Env] without faults, they use its simplest calls and
// accept no error. With faults, they follow the manual: they guard their writes, allow for unknown
// outcomes, and trust a read at an offline node only under a lock.
//
// To check another invariant, implement [Application] and add it to [All]. TestApplications in
// package server runs them. The guide is docs/internals/fault-testing.md.
package applications
