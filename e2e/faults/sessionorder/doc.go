// Package sessionorder runs the scenarios of internal/testkit/faults/sessionorder against real
// Strata or ZooKeeper processes. Its tests have the build tag foreign, and require Linux, root,
// iproute2 and nftables. See docs/internals/fault-testing.md.
package sessionorder
