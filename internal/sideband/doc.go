// Package sideband defines what travels beside a request between Strata's own packages, and is
// therefore not part of the public interfaces in package tiers.
//
// A context carries these, so that they also cross an application's wrappers of a tier or a session
// table:
//
//   - [WithTrace]: the distributed trace of the request.
//   - [ForClient]: a server makes the request on behalf of one of its clients.
//   - [WithConnection]: the handshake for which a session is attached.
//   - [WithholdSavedState]: the reader must not see the state from before the member's restart.
//   - [RequestStallReporter]: where the session table leaves its [StallReporter].
//
// These are optional interfaces, which the caller finds with a type assertion:
//
//   - [BatchResumer]: a session table that resumes many sessions together.
//   - [LeaseRenewer]: a session table that renews a session without attaching it.
//   - [WatchRemovalMarker]: a watcher that orders the removal of a watch among its events.
//   - [SavedStateSource]: a replica that can have a saved state.
//
// A session's tiers.Pipeline carries the failure of an earlier write; see [SubmitInOrder].
//
// A few context values belong to the packages that interpret them instead: the caller in traffic,
// the client's description in sessioninfo, the HTTP request in audit, the queue in turns, and the
// mark of a ZooKeeper client in migration.
package sideband
