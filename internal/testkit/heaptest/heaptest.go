// Package heaptest measures the memory that code allocates and keeps. Unlike timings, the results
// do not depend on the machine or its load. They cover the whole process, so a test that uses them
// must not run in parallel with others.
package heaptest

import "runtime"

// Allocated returns the number of bytes that all goroutines allocate while f runs, including those
// that are freed again.
func Allocated(f func()) int64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return int64(after.TotalAlloc - before.TotalAlloc)
}

// Live collects garbage, and returns the size of the reachable heap in bytes. Use runtime.KeepAlive
// afterwards on a measured object that the test does not use again.
func Live() int64 {
	// The contents of a sync.Pool survive one collection.
	runtime.GC()
	runtime.GC()

	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}
