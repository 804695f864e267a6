// Package e2e tests the strata binary with real processes and real clients. One test with
// go-zookeeper is part of `go test ./...`, and the build tags integration and long add more. Tests
// with the build tag foreign, and the Python programs in this directory, use kazoo, the C, Node.js
// and JVM clients, and whole applications. They require third-party software, and some require root
// to partition the network; `.ci/run all` installs the software and runs them. The fault injection
// tests are in e2e/faults.
package e2e
