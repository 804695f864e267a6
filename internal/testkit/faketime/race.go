//go:build race

package faketime

import (
	"runtime"
	"sync"
)

// bubbles is global because GOMAXPROCS is.
var bubbles struct {
	sync.Mutex
	running int
	procs   int // GOMAXPROCS before the first running bubble
}

// serializeTimers limits the process to one CPU until every caller has called restore.
//
// In Go 1.26, all timers of a bubble share one context of the race detector, which crashes if two
// threads use it concurrently (https://go.dev/issue/78156). With one CPU they cannot. The detector
// still finds races, because it looks for missing synchronization, not for simultaneous accesses.
func serializeTimers() (restore func()) {
	bubbles.Lock()
	defer bubbles.Unlock()
	bubbles.running++
	if bubbles.running == 1 {
		bubbles.procs = runtime.GOMAXPROCS(1)
	}
	return func() {
		bubbles.Lock()
		defer bubbles.Unlock()
		bubbles.running--
		if bubbles.running == 0 {
			runtime.GOMAXPROCS(bubbles.procs)
		}
	}
}
