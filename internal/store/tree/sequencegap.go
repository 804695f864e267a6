package tree

import "math"

const (
	// minSequenceGap is the gap that every restore leaves.
	minSequenceGap = 1 << 16
	// maxSequenceGap limits each of the two parts of a gap, because a counter has only 31 bits.
	maxSequenceGap = 1 << 26

	millisPerNumber = 10
)

// RestoredCounter keeps a restored znode from reusing sequence numbers. A backup has each znode's
// counter for sequential children, but not the numbers that were issued afterwards, so a restore
// advances the counter by an upper estimate of those.
//
// It returns the counter that follows a saved one after the given time. It skips minSequenceGap
// numbers plus 100 per second, and one more for each transaction that is known to have followed the
// backup.
func RestoredCounter(saved int32, elapsedMillis, transactions int64) int32 {
	n := int64(saved) + min(minSequenceGap+max(elapsedMillis, 0)/millisPerNumber, maxSequenceGap) +
		min(max(transactions, 0), maxSequenceGap)
	if n > math.MaxInt32 {
		return saved // skipping would overflow, and the sequence is nearly exhausted
	}
	return int32(n)
}
