// Package imports tests "strata import" on files that real ZooKeeper servers write during the test.
// Strata must serve what ZooKeeper serves from the same transactions, and must refuse corrupt
// copies. The tests need the build tag foreign, Maven and a JDK. They use the binary in STRATA_BIN
// if that is set.
package imports
