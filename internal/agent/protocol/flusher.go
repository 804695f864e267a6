package protocol

import (
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/yield"
)

const (
	// coalesceDelay is how long a Flusher waits for further messages.
	coalesceDelay = 5 * time.Millisecond
	// A Flusher may yield after each group of writes. A group has at least minFlushGroup links, and
	// is large enough that a message waits for at most maxFlushGroups of them.
	minFlushGroup, maxFlushGroups = 16, 32
)

// Flusher writes the messages that many links receive at the same time and that can wait briefly,
// such as the empty batches of idle feeds. It is safe for concurrent use, and its zero value is
// ready to use.
//
// A writer for each of a thousand links would fill the scheduler's queue, and delay every step of a
// heartbeat or an election. A Flusher therefore starts them in groups. If it falls behind, a link's
// messages share one write, so that an overloaded member spends less time on them.
type Flusher struct {
	work sync.WaitGroup

	mu      sync.Mutex
	links   []*Link // those with flushPending that run has not taken; guarded by mu
	running bool    // guarded by mu
}

// Send is like l.Send, but delays m briefly so that it shares a write with other messages.
func (f *Flusher) Send(l *Link, m Message) {
	if !l.enqueue(m, l.claimFlush) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.links = append(f.links, l)
	if !f.running {
		f.running = true
		f.work.Go(f.run)
	}
}

// Wait blocks until the Flusher is idle. It must not be called concurrently with Send.
func (f *Flusher) Wait() { f.work.Wait() }

func (f *Flusher) run() {
	for more := true; more; {
		<-time.After(coalesceDelay)
		f.mu.Lock()
		links := f.links
		f.links = nil
		f.mu.Unlock()
		for group := range slices.Chunk(links, max(minFlushGroup, len(links)/maxFlushGroups+1)) {
			for _, l := range group {
				l.writeDelayed()
			}
			yield.InBurst()
		}
		f.mu.Lock()
		more = len(f.links) > 0
		f.running = more
		f.mu.Unlock()
	}
}
