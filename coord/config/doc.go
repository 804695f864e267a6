// Package config provides typed, dynamically updated configuration. [Bind] decodes a znode into a
// Go value and keeps that value up to date:
//
//	features, err := config.Bind[Features](ctx, node, "/config/features", config.JSON)
//	if features.Load().NewCheckout { ... }
//
// The data is decoded once per change. [Value.Load] reads local memory without locking or network
// access, and keeps returning the last valid value if the cluster is unavailable. The API is the
// same on members and agents.
//
// [Value.Set] and [Value.Update] write a value. [Log], [At] and [Rollback] access its version
// history. A [Group] provides readiness checks and consistent snapshots for several values. The
// subpackages provide validation (rules), atomic changes to several values (release) and canary
// deployments (rollout).
//
// # Failure behavior
//
//	Situation                      Load returns                   Err returns
//	the znode has never existed    the default, or a zero value   nil
//	a rollback deleted the znode   the default, or a zero value   nil
//	any other deletion             the last valid value           strata.ErrNoNode
//	new data cannot be decoded     the last valid value           *DecodeError
//	no quorum or no connection     the last valid value           *StaleError, within five seconds
//	the path cannot be read        the last valid value           *StaleError, immediately
//
// A Value recognizes the rollback of a release by the znode's version history. If that is absent or
// denied, the Value keeps the last valid value. A staged value that was rolled back does not count
// as the last valid value. An agent's switch to a cluster that lacks the znode is a deletion.
//
// [WithDefault] sets the default, and [WithMaxAge] can substitute a fallback for a stale value.
// [Value.Changed] signals each new value and each change of Err.
//
// In addition to its watch, each Value is checked about once a second to confirm that it is
// current. The values of one node share that check, so idle values cost little. Err is therefore
// nil only while a member with quorum keeps confirming the value. On an eventual route, a
// confirmation from any member is sufficient.
//
// # Choosing a route
//
// Store configuration on a readonly route, such as the default /config. Each member then serves
// reads from its local replica, while writes go through Raft. Paths on other tiers also work, with
// the guarantees of those tiers.
package config
