// Package changesearch has the random search for faults in change logs, and no other code. See
// docs/internals/fault-testing.md.
package changesearch
