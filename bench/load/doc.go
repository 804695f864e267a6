// Package load defines the protocol between the runner and its drivers. A driver is a process that
// runs one workload: it receives a Spec as its argument and writes Lines to standard output. The
// runner samples the servers' CPU time and memory at the begin and end marks, so drivers need no
// access to the server processes.
package load
