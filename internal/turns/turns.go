// Package turns limits expensive work to a share of a node's processors.
//
// Go's scheduler has no priorities. If a burst makes a thousand goroutines runnable, a heartbeat
// waits for all of them at every step, and the member loses its quorum and its clients their
// sessions. Expensive work therefore takes a turn first. Only a few turns exist at a time, and the
// other goroutines are blocked, so the scheduler's queues stay short however large the burst is.
//
// A turn is held only while computing. A holder that waited for a client, a quorum or a disk would
// pass that delay on to all other clients.
//
// Each kind of work has its own [Pool], so that a burst of subtree reads does not keep clients from
// reconnecting. See docs/adr/0033-backpressure.md for the reasons.
package turns

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// Node holds the pools that the tiers and listeners of one node share.
type Node struct {
	SubtreeReads, Handshakes *Pool
	// MemoryLimit is the member's memory limit in bytes, or 0. The server for agents reads it when it
	// starts, to limit the unsent responses to subtree reads.
	MemoryLimit int64

	validates atomic.Pointer[func(*tiers.Op) bool] // see SetValidates
}

// NewNode returns pools that each have a slot for every other processor, and at least one.
func NewNode() *Node {
	slots := max(1, runtime.GOMAXPROCS(0)/2)
	return &Node{SubtreeReads: &Pool{free: slots, rests: true}, Handshakes: &Pool{free: slots}}
}

// Overloaded reports whether either pool is overloaded.
func (n *Node) Overloaded() bool {
	return n.SubtreeReads.Stats().Overloaded || n.Handshakes.Stats().Overloaded
}

// Provider is implemented by the tiers that a node passes to its servers.
type Provider interface {
	Turns() *Node
}

// Of returns the pools of the node that t belongs to, or new ones if t is not a Provider.
func Of(t tiers.Tier) *Node {
	if p, ok := t.(Provider); ok {
		return p.Turns()
	}
	return NewNode()
}

// Needed reports whether a Read of q takes a turn. The reads of a session do not, because they are
// ordered among its writes, and may run in the apply loop.
func Needed(q *tiers.Query) bool { return q.Want == tiers.WantSubtree && q.Session == 0 }

type queueKey struct{}

// WithQueue returns the context for a Read that takes its turn in q. It must not be passed to
// Follow, whose reads must never wait.
func WithQueue(ctx context.Context, q *Queue) context.Context {
	return context.WithValue(ctx, queueKey{}, q)
}

// After a subtree read that has taken longTurn or more, its slot stays unused for just as long, up to
// maxRest. Such a read locks the tree, and under a CPU quota it also uses all of the node's CPU time.
// Without a pause, each step of a commit or a renewal would wait for another read. longTurn exceeds
// the usual period of a quota, for which the kernel can stop even a short read.
const longTurn, maxRest = 120 * time.Millisecond, 2 * time.Second

// Turn is the right to use a slot. The zero value holds no slot.
type Turn struct {
	pool  *Pool
	queue *Queue    // set only for a read
	begun time.Time // likewise
}

// End releases the slot, unless that has been done.
func (t *Turn) End() {
	p := t.pool
	if p == nil {
		return
	}
	t.pool = nil
	if t.queue != nil {
		t.queue.limitHold()
	}
	if took := time.Since(t.begun); p.rests && took >= longTurn {
		time.AfterFunc(min(took, maxRest), p.release)
	} else {
		p.release()
	}
}

// ForRead waits for a turn if q needs one and ctx is from WithQueue, and otherwise returns the zero
// Turn. A tier calls it after waiting for a quorum, and before locking its tree. It returns a
// *tiers.OpError if ctx is done first.
func ForRead(ctx context.Context, q *tiers.Query) (Turn, error) {
	if !Needed(q) {
		return Turn{}, nil
	}
	queue, ok := ctx.Value(queueKey{}).(*Queue)
	if !ok {
		return Turn{}, nil
	}
	if err := queue.take(ctx); err != nil {
		return Turn{}, &tiers.OpError{Op: "read", Path: q.Path, Err: err}
	}
	return Turn{queue.pool, queue, time.Now()}, nil
}
