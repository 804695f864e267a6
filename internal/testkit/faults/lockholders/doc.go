// Package lockholders provides the clients of the random lock searches. A [Contender] uses the Go
// recipes, a [ZooKeeperContender] uses ZooKeeper's lock recipe on the same znodes, and an
// [HTTPContender] uses the HTTP API. All report to a [Ledger] while they act as a holder, and
// package history checks the result.
//
// The searches in package coord/lock run these clients on one tree and on three members.
// TestLockHolders in package server adds agents, a relay, ZooKeeper's protocol and HTTP.
// The guide is docs/internals/fault-testing.md.
package lockholders
