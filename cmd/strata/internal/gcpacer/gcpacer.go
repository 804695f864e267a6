// Package gcpacer tunes the garbage collector of a member, an agent or a short command.
package gcpacer

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// Pacer adapts GOGC to the live heap. With Go's default, a busy server with a small tree spends a
// sixth of its CPU time on collections, and one with a large tree uses twice the memory that it
// needs. Pacer lets the heap grow by 40% of its live size between collections, and by at least
// defaultHeadroom, or an eighth of the memory limit if that is less.
type Pacer struct {
	originalPercent int // the GOGC to restore, or -1 if pacing is disabled
	// startupHeap is how many bytes may be allocated during startup before the first collection.
	startupHeap uint64
	minHeadroom uint64
	maxPercent  int // the highest GOGC after startup

	mu       sync.Mutex
	starting bool             // true until the member is ready; guarded by mu
	stopped  bool             // guarded by mu
	percent  int              // the current GOGC; guarded by mu
	sample   []metrics.Sample // guarded by mu
}

const (
	defaultHeadroom = 96 << 20
	maxStartupHeap  = 512 << 20 // above this, loading the tree costs far more than collecting
	minHeap         = 4 << 20   // the heap size to which GOGC applies before the first collection

	memberMaxPercent = 1000
	// agentMaxPercent is lower, because agents run beside applications, and requests in flight can
	// multiply their small live heap within one collection.
	agentMaxPercent = 400
)

// Start begins adjusting GOGC, unless it is set in the environment. data is the size of the
// member's data directory in bytes, which predicts how much it allocates during startup. limit is
// the memory limit of the process in bytes, or 0.
func Start(data, limit int64) *Pacer { return start(data, limit, memberMaxPercent) }

// StartAgent is like Start for an agent or a command. They load no tree, so they need not call
// Started.
func StartAgent(limit int64) *Pacer {
	c := start(0, limit, agentMaxPercent)
	c.Started()
	return c
}

func start(data, limit int64, maxPercent int) *Pacer {
	c := &Pacer{
		originalPercent: -1, starting: true, minHeadroom: defaultHeadroom, maxPercent: maxPercent,
		startupHeap: min(maxStartupHeap, max(2*defaultHeadroom, 2*uint64(max(0, data)))),
		sample:      []metrics.Sample{{Name: "/gc/heap/live:bytes"}},
	}
	if limit > 0 {
		c.minHeadroom = min(c.minHeadroom, uint64(limit)/8)
		c.startupHeap = min(c.startupHeap, uint64(limit)/8)
	}
	if os.Getenv("GOGC") == "" {
		c.percent = c.percentFor(minHeap)
		c.originalPercent = debug.SetGCPercent(c.percent)
		c.watch()
	}
	return c
}

// Started switches from the startup heap target to the steady-state one.
func (c *Pacer) Started() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starting = false
	c.adjust()
}

// Stop restores the original GOGC.
func (c *Pacer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.originalPercent >= 0 && !c.stopped {
		debug.SetGCPercent(c.originalPercent)
	}
	c.stopped = true
}

// watch arranges for the collected method to run after the next garbage collection.
func (c *Pacer) watch() {
	sentinel := new([16]byte)
	runtime.AddCleanup(sentinel, func(c *Pacer) { c.collected() }, c)
}

func (c *Pacer) collected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped {
		c.adjust()
		c.watch()
	}
}

// adjust updates GOGC. The caller holds mu.
func (c *Pacer) adjust() {
	if c.originalPercent < 0 || c.stopped {
		return
	}
	metrics.Read(c.sample)
	live := max(minHeap, c.sample[0].Value.Uint64())
	// Setting GOGC stops the world, so skip small changes.
	if p := c.percentFor(live); p > c.percent*9/8 || p < c.percent*8/9 {
		c.percent = p
		debug.SetGCPercent(p)
	}
}

// percentFor returns GOGC for a live heap size. The caller holds mu, or has not shared c yet.
func (c *Pacer) percentFor(live uint64) int {
	if c.starting {
		return int(max(40, 100*c.startupHeap/live))
	}
	return min(c.maxPercent, int(max(40, 100*c.minHeadroom/live)))
}
