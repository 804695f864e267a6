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
func limitCPUs() (restore func()) {
	if !level1 {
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
	if bubbles.running == 0 {
		runtime.GOMAXPROCS(bubbles.procs)
	} else {
		runtime.GOMAXPROCS(min(bubbles.running, bubbles.procs))
	}
}
