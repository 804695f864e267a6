// Package soak runs the workloads of package steady against real processes for a long time, and
// checks that their resource use levels off. Run it with ".ci/explore soak".
//
// Fake time hides the bugs that need a timer to fire late, and has no descriptors. A restart resets
// the heap of a process, so one member and one agent run from start to end, while the others restart
// in turn.
//
// The first third of a run is a warm-up, in which the cluster fills most of what it retains.
// limits_test.go derives an allowance for each retention from the load, and verdict.go applies it.
package soak
