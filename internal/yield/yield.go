// Package yield decides whether a burst of Strata's work gives way to other goroutines.
//
// [runtime.Gosched] puts the caller behind every runnable goroutine of the process. In a dedicated
// server those are Strata's own, and a yield lets heartbeats overtake a burst of handshakes or
// transfers. In an application at its CPU limit, each yield instead takes as long as one of the
// application's requests, so work that yields at every step would time out.
//
// An application therefore yields only if it has a single processor, on which nothing else can run
// beside a burst.
package yield

import (
	"runtime"
	"sync/atomic"
)

// dedicated is global because it describes the process's scheduler, which all nodes share.
var dedicated atomic.Bool

// SetDedicated declares that the process runs only Strata. Only a main function may call it.
func SetDedicated() { dedicated.Store(true) }

// InBurst yields the processor if the process is dedicated or has only one.
func InBurst() {
	if enabled() {
		runtime.Gosched()
	}
}

// enabled reads GOMAXPROCS on each call, because the runtime adjusts it to the CPU limit.
func enabled() bool { return dedicated.Load() || runtime.GOMAXPROCS(0) == 1 }
