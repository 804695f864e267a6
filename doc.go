// Package strata is the root of Strata, an embeddable coordination service that provides locks,
// leader election, service discovery and dynamic configuration. Each path prefix has its own
// consistency tier. This package contains only documentation; import the following packages
// instead:
//
//   - [github.com/strata-coord/strata/coord] runs a cluster member inside an application.
//   - [github.com/strata-coord/strata/agent] connects an application to an existing cluster.
//   - [github.com/strata-coord/strata/coord/lock] provides locks and leader election.
//   - [github.com/strata-coord/strata/coord/discovery] provides service discovery.
//   - [github.com/strata-coord/strata/coord/config] provides dynamic configuration.
//   - [github.com/strata-coord/strata/tiers] defines the znode API and the tiers' guarantees.
//
// The standalone server, which also accepts ZooKeeper clients, is in cmd/strata. ARCHITECTURE.md
// describes how the packages fit together.
package strata
