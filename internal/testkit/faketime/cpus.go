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

// limitCPUs limits the CPUs of the process until every caller has called restore.
//
// At level 1, each running bubble gets one CPU. A bubble rarely has work for two, so a second one
// mostly spins, and slows the packages that are tested beside it. The other levels use all CPUs,
// which allows more interleavings.
//
// Under the race detector, all bubbles share one CPU. In Go 1.26, all timers of a bubble share one
// context of the detector, which crashes if two threads use it concurrently
// (https://go.dev/issue/78156). The detector still finds races, because it looks for missing
// synchronization, not for simultaneous accesses.
func limitCPUs() (restore func()) {
	if !raceDetector && !level1 {
		return func() {}
	}
	countBubbles(1)
	return func() { countBubbles(-1) }
}

func countBubbles(delta int) {
	bubbles.Lock()
	defer bubbles.Unlock()
	if bubbles.running == 0 {
		bubbles.procs = runtime.GOMAXPROCS(0)
	}
	bubbles.running += delta
	switch {
	case bubbles.running == 0:
		runtime.GOMAXPROCS(bubbles.procs)
	case raceDetector:
		runtime.GOMAXPROCS(1)
	default:
		runtime.GOMAXPROCS(min(bubbles.running, bubbles.procs))
	}
}
