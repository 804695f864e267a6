// Package migration tests "strata migrate" and "strata export" against real ZooKeeper servers. The
// tests need the build tag foreign, Maven, a JDK and kazoo. They use the binary in STRATA_BIN if
// that is set.
package migration
