// Package e2e tests the strata binary with real processes and real clients. The default Go tests
// use go-zookeeper and are part of `go test ./...`. Tests with the build tag foreign, and the
// Python programs in this directory, use kazoo, the C, Node.js and JVM clients, and whole
// applications. They require third-party software, and some require root to partition the network;
// .ci/run installs the software and runs them. The fault injection tests are in e2e/faults.
package e2e
