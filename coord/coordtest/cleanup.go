package coordtest

import (
	"context"
	"fmt"
	"os"
	"runtime/pprof"
	"strconv"
	"strings"
	"sync"
	"time"
)

// close crashes all nodes, waits for their goroutines, and deletes their data.
func (c *Cluster) close() {
	c.mu.Lock()
	var stopping []*node
	for _, n := range c.nodes {
		if n.state == running {
			n.state = crashing
			n.process.cancel() // before any application can observe the crashes
			stopping = append(stopping, n)
		}
	}
	c.mu.Unlock()
	var work sync.WaitGroup
	for _, n := range stopping {
		n.machine.PowerOff()
		work.Go(func() { c.stop(n) })
	}
	work.Wait()
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.awaitGoroutines()
	if err := os.RemoveAll(c.dir); err != nil {
		c.t.Errorf("coordtest: delete the data directories: %v", err)
	}
}

// label returns the value of the profiler label that marks this cluster's goroutines.
func (c *Cluster) label() string { return fmt.Sprintf("coordtest-%p", c) }

// withLabel calls f so that the goroutines it starts inherit the cluster's label. It uses a new
// goroutine to preserve the caller's labels.
func (c *Cluster) withLabel(f func()) {
	var work sync.WaitGroup
	work.Go(func() {
		pprof.Do(context.Background(), pprof.Labels("cluster", c.label()),
			func(context.Context) { f() })
	})
	work.Wait()
}

// awaitGoroutines waits for the cluster's remaining goroutines: memberlist's gossip probes outlive
// its shutdown until they time out. On fake time, it sleeps for the worst case. On real time, it
// polls the goroutine profile until no goroutine has the cluster's pprof label.
func (c *Cluster) awaitGoroutines() {
	// Detect a synctest bubble: its fake clock has no monotonic reading, so Round(0), which strips
	// that reading, changes nothing.
	if now := time.Now(); now.String() == now.Round(0).String() {
		<-time.After(waitTimeout)
		return
	}
	const limit = 15 * time.Second // longer than the probe of an unhealthy member
	for deadline := time.Now().Add(limit); time.Now().Before(deadline); {
		var profile strings.Builder
		err := pprof.Lookup("goroutine").WriteTo(&profile, 1)
		if err != nil || !strings.Contains(profile.String(), strconv.Quote(c.label())) {
			return
		}
		<-time.After(5 * pollInterval)
	}
}
