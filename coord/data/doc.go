// Package data provides a simple key-value API for znodes: get, put, delete, list and watch by
// path, without managing sessions.
//
//	_, err := data.Put(ctx, node, "/config/limits", []byte("100")) // also creates /config
//	value, stat, err := data.Get(ctx, node, "/config/limits")
//	for event, err := range data.Watch(ctx, node, "/config", data.Recursive()) { ... }
//
// The same operations are available as methods of nodes and agents. [Update] performs a
// read-modify-write of one znode, a [Txn] reads and changes several znodes atomically, [GetSubtree]
// reads a subtree at one revision, [List] iterates over a directory of any size, and [Create]
// creates sequential and TTL znodes. [Changes] yields every commit after a zxid. [EscapeName] turns
// any key into the name of a znode.
//
// Consistency depends on the tier that the path is routed to. On a strong route, Get returns the
// most recently written value. On readonly and eventual routes, it reads the local replica, which
// may be stale.
//
// # Errors
//
// Functions return a *tiers.OpError that contains the path. Use errors.Is to test for these errors
// of the root package, which also states the rules for contexts:
//
//	strata.ErrNoNode          the znode does not exist
//	strata.ErrNodeExists      Create, or IfMissing: the znode already exists
//	strata.ErrBadVersion      IfMzxid or IfVersion: another client modified the znode
//	strata.ErrNotEmpty        Delete without Recursive: the znode has children
//	strata.ErrNoAuth          the znode's ACL denies the operation
//	strata.ErrContract        the path's tier does not support the operation
//	strata.ErrSessionExpired  the Tree is a session, and that session has ended
//	strata.ErrUnavailable     there has been no quorum for several seconds; nothing was written
//	strata.ErrUnknownOutcome  ctx was done during a write, which is applied once or not at all
package data
