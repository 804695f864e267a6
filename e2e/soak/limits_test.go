//go:build long && linux

package soak

import (
	"time"

	"github.com/strata-coord/strata/internal/testkit/steady"
)

// Sizes are in KiB.
const (
	kib = 1 << 10
	mib = 1 << 10 // in KiB

	largeValue     = steady.LargeValueSize / kib * 1.05 // with the overhead of its chunks
	chunksPerValue = steady.LargeValueSize / (36 * kib) // chunks average 40 KiB
)

// The product's retentions.
const (
	endedSessionRetention = time.Hour
	// chunkRetention is ten minutes of grace, plus one pass of the collector at each end.
	chunkRetention = 12 * time.Minute
	// cachedChunkRetention adds an agent's hourly collection, and a margin for leader changes.
	cachedChunkRetention = 2 * time.Hour
	// cleanupTime is how long an unused lock, an expired znode or a tombstone can remain.
	cleanupTime = 2 * time.Minute
	// lossRetention is how long a parent remembers an expired child, and with it the tombstones of
	// that child's siblings.
	lossRetention = 11 * time.Minute
	// childListRetention is how long the child list counter of a deleted eventual parent remains.
	childListRetention = 24 * time.Hour
	// deletedParents is the most sequence counters that outlive their parents. The warm-up creates
	// fewer.
	deletedParents = 2000
)

// fullRun is the shortest run whose warm-up outlasts the retentions that limits relies on.
const fullRun = time.Hour

// limit is the rule for one resource of a server.
type limit struct {
	resource resource
	// Either growth limits the rise of the floor in a fullRun, or peak limits every sample.
	growth, peak float64
}

// limits returns the rules for a server with the given samples.
//
// Some data is limited by a count that the load reaches during the warm-up, and gets no allowance:
// the recent writes, the version histories and the drains. Other data is limited by age. A busy
// machine can skip rounds in one window but not in the next, so such data may grow by all that the
// load adds within its retention.
func limits(s *server, h history, run time.Duration) []limit {
	rounds := func(d time.Duration) float64 { return float64(d / roundInterval) }
	values := func(d time.Duration) float64 { return float64(d / largeInterval) }

	// A new leader restarts the grace period of all chunks.
	changes := leaderChanges(h, warmUp(run)-chunkRetention)
	extraValues := 2 + changes*values(chunkRetention)

	judged := run - warmUp(run)
	childLists := rounds(min(judged, childListRetention)) * 512 / kib

	// Ended sessions accumulate for a whole hour, at most five per round. So do the traffic
	// statistics, which grow by about 3 MiB after the warm-up.
	const entry = 256.0 / kib // of a session or a counter
	heapGrowth := 5*rounds(min(judged, endedSessionRetention))*entry + 4*mib
	if s.member {
		// The Raft log keeps a buffer for each segment. The data's size is only an estimate.
		heapGrowth += deletedParents*entry + 2*mib + extraValues*largeValue/8
		// Each tree queues up to 32,768 expiries, of which a round adds at most one.
		heapGrowth += 2 * min(rounds(judged), 1<<15) * 128 / kib
	} else {
		heapGrowth += 1 * mib // a relay's change feeds remember more writes than the warm-up makes
	}

	var rules []limit
	if s.permanent {
		rules = append(rules,
			limit{resource: heap, growth: heapGrowth},
			limit{resource: goroutines, growth: 20},
			limit{resource: descriptors, growth: 8})
	}
	if !s.member {
		return append(rules,
			limit{resource: cachedChunks, peak: (2 + values(min(run, cachedChunkRetention))) * largeValue},
			// Cached subtrees are saved, and the drains alone can add 256 KiB.
			limit{resource: otherFiles, growth: 1 * mib})
	}
	return append(rules,
		limit{resource: dataSize, growth: extraValues*largeValue + childLists},
		// A round leaves an unused lock, a TTL znode in each tree, and about ten tombstones, of
		// which half are siblings of expired znodes.
		limit{resource: znodes, growth: 2*rounds(cleanupTime) + extraValues*chunksPerValue},
		limit{resource: eventualZnodes, growth: rounds(cleanupTime)},
		limit{resource: tombstones, growth: 5*rounds(cleanupTime) + 5*rounds(lossRetention)},
		// A snapshot is due after at most 100 MiB of entries. Compaction keeps up to 8,192 more,
		// which are 200 MiB of this load, and deletes segments of 16 MiB. An hour writes about 500
		// MiB.
		limit{resource: raftLog, peak: (100 + 200 + 3*16) * mib},
		// A member keeps two snapshots, and may be writing one and receiving one. Each also has the
		// outcomes of the recent writes.
		limit{resource: snapshots, peak: 4 * (summarize(h[dataSize], run).peak + 8*mib)},
		// The journal is rewritten at 16 MiB.
		limit{resource: journal, peak: 20 * mib},
		// A sequence counter takes 48 bytes, and each of the last 4,096 ended sessions takes 9.
		limit{resource: otherFiles, growth: (deletedParents*48 + 4096*9) / kib})
}

// leaderChanges returns the number of samples since the given time that show a new term.
func leaderChanges(h history, from time.Duration) (changes float64) {
	terms := h[raftTerm]
	for i := 1; i < len(terms); i++ {
		if terms[i].at >= from && terms[i].value != terms[i-1].value {
			changes++
		}
	}
	return changes
}
