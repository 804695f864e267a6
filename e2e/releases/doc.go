// Package releases checks that the current binary opens the data of every release, and still has
// the commands, flags, configuration keys, routes, JSON fields and metrics of the latest one. The
// tests need the build tag foreign, tar and xz. They use the binary in STRATA_BIN if that is set.
// Those named TestRollingUpgrade also build the releases in .ci/releases, and so need the Git
// history.
//
// testdata/README.md describes the fixtures.
package releases
