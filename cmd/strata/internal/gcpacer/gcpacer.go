// Package gcpacer tunes the garbage collector of a member process.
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
// needs. Pacer lets the heap grow by two fifths of its live size between collections, and by at
// least slack.
type Pacer struct {
	before int // the original GOGC; -1 if disabled
	// bytes that may be allocated before the first collection during startup
	comes uint64

	mu      sync.Mutex
	starts  bool             // guarded by mu; the member is not ready yet
	ended   bool             // guarded by mu
	percent int              // guarded by mu; the last one set
	sample  []metrics.Sample // guarded by mu
}

const (
	slack          = 96 << 20
	maxStartupHeap = 512 << 20 // above this, loading costs far more than collecting
	minHeap        = 4 << 20   // the heap size to which GOGC applies before the first collection
)

// Start starts pacing, for a member whose data directory holds data bytes.
func Start(data int64) *Pacer {
	c := &Pacer{before: -1, starts: true,
		comes:  min(maxStartupHeap, max(2*slack, 2*uint64(max(0, data)))),
		sample: []metrics.Sample{{Name: "/gc/heap/live:bytes"}}}
	if os.Getenv("GOGC") == "" {
		c.percent = c.percentFor(minHeap)
		c.before = debug.SetGCPercent(c.percent)
		c.watch()
	}
	return c
}

// Started ends the startup phase.
func (c *Pacer) Started() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starts = false
	c.adjust()
}

// Stop restores the original GOGC.
func (c *Pacer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.before >= 0 && !c.ended {
		debug.SetGCPercent(c.before)
	}
	c.ended = true
}

// watch arranges for collected to run after the next collection.
func (c *Pacer) watch() {
	sentinel := new([16]byte)
	runtime.AddCleanup(sentinel, func(c *Pacer) { c.collected() }, c)
}

func (c *Pacer) collected() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ended {
		c.adjust()
		c.watch()
	}
}

// adjust updates GOGC. The caller holds mu.
func (c *Pacer) adjust() {
	if c.before < 0 || c.ended {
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
	if c.starts {
		return int(max(100, 100*c.comes/live))
	}
	return int(min(1000, max(40, 100*slack/live)))
}
