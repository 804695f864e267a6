package server

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/turns"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

const (
	// maxSubtreeReads limits the subtree reads of a connection that are waiting, running or unsent.
	// A request counts once more for every subtreeRequestSize bytes of its own size.
	maxSubtreeReads    = 1024
	subtreeRequestSize = 16 << 10
	// maxUnsentSubtrees is the size of a connection's queued subtree responses from which its other
	// subtree reads wait.
	maxUnsentSubtrees = 1 << 20
	// subtreeRetryDelay is the mean delay that a refused read is given.
	subtreeRetryDelay = 500 * time.Millisecond
)

// subtreeReads limits the subtree reads of one connection. It is safe for concurrent use.
//
// These reads can wait long for their turns, so they do not use the agent's quota, which its
// heartbeats need and which blocks the connection's reader. An excess read is refused instead.
//
// A small request can have a response of 32 MiB. The connection's queue is therefore paused while
// its responses are not being sent, and the agent's own speed limits the member's work and memory.
type subtreeReads struct {
	pool  *turns.Pool
	queue *turns.Queue

	mu     sync.Mutex
	weight int32 // of the admitted reads whose responses have not been encoded; guarded by mu
	unsent int   // the estimated size of the queued responses; guarded by mu
}

func (s *subtreeReads) init(pool *turns.Pool) { s.pool, s.queue = pool, pool.NewQueue() }

// admit counts a read of the given weight, unless the connection has reached its limit.
func (s *subtreeReads) admit(weight int32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.weight >= maxSubtreeReads {
		return false
	}
	s.weight += weight
	return true
}

// add adjusts the weight of the admitted reads, and the size of their queued responses.
func (s *subtreeReads) add(weight, unsent int32) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.weight += weight
	s.unsent += int(unsent)
	s.queue.SetPaused(s.unsent >= maxUnsentSubtrees)
}

// readSubtree starts a read that takes a turn, or refuses it with a *tiers.LimitedError.
func (ac *agentConn) readSubtree(ctx context.Context, f *protocol.Frame, q *tiers.Query) {
	weight := int32(1 + len(f.Body)/subtreeRequestSize)
	if !ac.subtrees.admit(weight) {
		ac.subtrees.pool.CountExcess()
		limited := &tiers.LimitedError{After: subtreeRetryDelay/2 + rand.N(subtreeRetryDelay)}
		ac.respondError(f.Number, &tiers.OpError{Op: "read", Path: q.Path, Err: limited})
		return
	}
	ac.reportUnchanged()
	r := &request{conn: ac, number: f.Number, subtreeWeight: weight, discardable: true}
	ac.startRead(turns.WithQueue(ctx, ac.subtrees.queue), r, *q)
}
