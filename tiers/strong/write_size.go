package strong

import (
	"fmt"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong/internal/order"
)

const (
	// maxEntry is the maximum size of a log entry in bytes. raft-wal writes entries larger than 64
	// MiB but cannot read them back, and then treats the log as corrupt. The margin leaves space
	// for Raft's own fields.
	maxEntry = 64<<20 - 64<<10
	// MaxTxnLimit is the upper limit for Config.MaxTxn. A transaction of this size fits in a log
	// entry, in a message between members and in a snapshot chunk.
	MaxTxnLimit = 63 << 20
)

// encode encodes a log entry, given an estimate of its size. It rejects entries larger than
// maxEntry, which the log could not read back.
func encode(e *tree.Entry, size int) ([]byte, error) {
	b := tree.AppendEntry(make([]byte, 0, size+order.EncodingRoom), e)
	if len(b) > maxEntry {
		return nil, fmt.Errorf("strong: encode a log entry: %w",
			&tiers.TooLargeError{Size: len(b), Limit: maxEntry})
	}
	return b, nil
}

// tooLarge returns a *tiers.TooLargeError if the estimated size of txn exceeds the given limit, or
// if txn might not fit in a log entry.
func tooLarge(txn *tiers.Txn, size, limit int) error {
	// The estimate can be too low for many small ops, so check large transactions against the upper
	// bound too.
	if size <= limit && size > MaxTxnLimit/8 {
		size, limit = order.MostSize(txn), MaxTxnLimit
	}
	if size <= limit {
		return nil
	}
	return &tiers.TooLargeError{Size: size, Limit: limit}
}

// largestPath returns the path of the op with the most data.
func largestPath(txn *tiers.Txn) (path string) {
	largestSize := -1
	for i := range txn.Ops {
		if op := &txn.Ops[i]; len(op.Data) > largestSize {
			largestSize, path = len(op.Data), op.Path
		}
	}
	return path
}
