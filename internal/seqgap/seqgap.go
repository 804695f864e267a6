// Package seqgap keeps restored znodes from reusing sequence numbers.
//
// A backup has each znode's counter for sequential children, but not the numbers that were issued
// afterwards. A restore therefore advances the counter by an upper estimate of those.
package seqgap

import (
	"math"

	"github.com/strata-coord/strata/tiers"
)

const (
	// Min is the gap that every restore leaves.
	Min = 1 << 16
	// Max limits each of the two parts of a gap, because a counter has only 31 bits.
	Max = 1 << 26

	millisPerNumber = 10
)

// Skip returns the counter that follows a saved one after the given time. It skips Min numbers plus
// 100 per second, and one more for each transaction that is known to have followed the backup.
func Skip(saved int32, elapsedMillis, transactions int64) int32 {
	n := int64(saved) + min(Min+max(elapsedMillis, 0)/millisPerNumber, Max) +
		min(max(transactions, 0), Max)
	if n > math.MaxInt32 {
		return saved // skipping would overflow, and the sequence is nearly exhausted
	}
	return int32(n)
}

// OpRaise is the kind of the operation that raises a znode's counter to at least Op.Version. Only
// the replicated tree accepts it, from a super user and from MinLevel. It is not among the public
// kinds, but shares their numbers in the Raft log.
const OpRaise tiers.OpKind = 13

// MinLevel is the feature level from which the tree applies OpRaise. A stored log can have one at a
// lower level, which fails.
const MinLevel = 5
