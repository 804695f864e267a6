package sessionorder

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/longtest"
)

// Stress describes what a scenario adds to reach the product's limits. The zero value adds nothing.
type Stress struct {
	// Padding is the maximum number of bytes that a write adds to its value.
	Padding int
	// Pipeline is the maximum number of requests that a client adds to some of its bursts.
	Pipeline int
	// Outrun makes a leader discard the log entries that a partitioned follower lacks, by writing to
	// other znodes. If it is set, some faults make a follower catch up from a snapshot.
	Outrun func(ctx context.Context, leader, follower int)
	// Progress requires that every client is served after the faults.
	Progress bool
}

// progressTimeout limits the wait for all clients to be served.
const progressTimeout = 2 * time.Minute

// Padding consists of whole blocks, so that a value's length still identifies its write.
const padByte, padBlock = '.', valueLengths

// padded returns the data that a write stores. The amount of padding depends on its ID.
func (s Stress) padded(id int) []byte {
	blocks := id % (s.Padding/padBlock + 1)
	return append([]byte(value(id)), bytes.Repeat([]byte{padByte}, blocks*padBlock)...)
}

// unpadded returns the value in stored data. If the padding is corrupt, it matches no write.
func unpadded(stored []byte) string {
	trimmed := bytes.TrimRight(stored, string(padByte))
	if (len(stored)-len(trimmed))%padBlock != 0 {
		return string(stored)
	}
	return string(trimmed)
}

// unpaddedLength returns the length of the value in stored data of the given length.
func unpaddedLength(stored int32) int {
	return minValueLength + (int(stored)-minValueLength)%padBlock
}

// lag partitions a follower from the leader, but only until that has compacted its log. The
// follower's clients can therefore stay connected while it installs a snapshot.
func (n *nemesis) lag(membersLeaderFirst []int) {
	leader, follower := membersLeaderFirst[0], pick(n.rng, membersLeaderFirst[1:]...)
	n.logf("partition %d from %d until that has compacted its log", follower, leader)
	n.dropDuring([][2]int{{leader, follower}, {follower, leader}},
		func() { n.scenario.Stress.Outrun(n.ctx, leader, follower) })
}

// recordProgress notes a request of the client that has succeeded. The caller holds the run's lock.
func (c *client) recordProgress(r *request) {
	if r.answered != 0 && r.code == jute.CodeOK {
		c.served = max(c.served, r.sent)
	}
}

// awaitProgress waits until each client has sent another request that succeeds.
func (r *run) awaitProgress(ctx context.Context, all []*client) {
	r.mu.Lock()
	since := r.now()
	r.mu.Unlock()
	firstStuck := func() int {
		r.mu.Lock()
		defer r.mu.Unlock()
		return slices.IndexFunc(all, func(c *client) bool { return c.served < since })
	}
	for start := time.Now(); firstStuck() >= 0 && sleep(ctx, 500*time.Millisecond); {
		if i := firstStuck(); i >= 0 && time.Since(start) > progressTimeout {
			longtest.Livenessf(r.t, "seed %d: client %d was not served within %v after the faults",
				r.scenario.Seed, i, progressTimeout)
			return
		}
	}
}
