// Package releases checks that the current binary opens the data of every release, and still has
// its commands, flags, configuration keys, routes, JSON fields and metrics. The tests need the
// build tag foreign, tar and xz. They use the binary in STRATA_BIN if that is set.
//
// testdata/README.md describes the fixtures.
package releases
