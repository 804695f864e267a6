// Package gcpacer tunes the garbage collector of a member process.
package gcpacer

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// Pacer paces Go's garbage collector by the size of what lives. By default the heap may double
// between two collections: a server with a small tree and much traffic then collects many times a
// second, which takes a sixth of its CPU time, and one with a big tree holds twice what it needs.
// Here what may be allocated in between is two fifths of what lives, but at least slack.
//
// While the member starts, its state comes into the heap, and every collection would go through all
// that is there already: then it is as much as lives, but at least twice what is in the data
// directory, in some bounds.
//
// It changes the whole process, so it is the command's and not the library's. GOGC in the
// environment turns it off.
type Pacer struct {
	before int // what it was; -1: it is turned off
	// bytes that may be allocated before the first collection, while the member starts
	comes uint64

	mu      sync.Mutex
	starts  bool             // guarded by mu; the member is not ready yet
	ended   bool             // guarded by mu
	percent int              // guarded by mu; the last one set
	sample  []metrics.Sample // guarded by mu
}

const (
	slack          = 96 << 20
	maxStartupHeap = 512 << 20 // beyond it a collection costs little, held against what was read
	minHeap        = 4 << 20   // for which GOGC counts before the first collection
)

// Start begins, for a member that starts with so many bytes of data.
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

// Started tells that the member is ready.
func (c *Pacer) Started() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starts = false
	c.adjust()
}

// Stop puts back what was before.
func (c *Pacer) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.before >= 0 && !c.ended {
		debug.SetGCPercent(c.before)
	}
	c.ended = true
}

// watch has the next collection looked at: the sentinel is garbage by then.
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

// adjust is for callers that hold mu.
func (c *Pacer) adjust() {
	if c.before < 0 || c.ended {
		return
	}
	metrics.Read(c.sample)
	live := max(minHeap, c.sample[0].Value.Uint64())
	// Setting it stops the world for a moment: not for little.
	if p := c.percentFor(live); p > c.percent*9/8 || p < c.percent*8/9 {
		c.percent = p
		debug.SetGCPercent(p)
	}
}

// percentFor is GOGC for so many bytes that live. For callers that hold mu, or alone have c.
func (c *Pacer) percentFor(live uint64) int {
	if c.starts {
		return int(max(100, 100*c.comes/live))
	}
	return int(min(1000, max(40, 100*slack/live)))
}
