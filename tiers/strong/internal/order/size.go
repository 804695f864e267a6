package order

import (
	"time"

	"github.com/strata-coord/strata/tiers"
)

// EncodingRoom is for what surrounds the txns of a batch or an entry, in bytes.
const EncodingRoom = 128

const (
	// smallBytes are sent in no time.
	smallBytes = 1 << 20
	// slowNetwork is how many bytes a second the slowest network carries with which a cluster shall
	// still work.
	minNetworkRate = 1 << 20
)

// Longer returns how much longer a request of that size may take than a small one.
func Longer(size int) time.Duration {
	return time.Duration(max(0, size-smallBytes)) * time.Second / minNetworkRate
}

// Size returns about how many bytes txn takes in the log.
func Size(txn *tiers.Txn) int { return sizeOf(txn, 24, 8) }

// MostSize returns how many bytes txn takes in the log at most.
func MostSize(txn *tiers.Txn) int { return sizeOf(txn, 56, 22) }

// sizeOf counts so much for each op, and for each line of an ACL, besides their bytes.
func sizeOf(txn *tiers.Txn, perOp, perACL int) int {
	n := 32 + len(txn.Note)
	if txn.Checked != 0 {
		n += 10
	}
	for _, c := range txn.Caller {
		n += len(c.Scheme) + len(c.ID) + perACL/2
	}
	for i := range txn.Ops {
		op := &txn.Ops[i]
		n += perOp + len(op.Path) + len(op.Data)
		for _, a := range op.ACL {
			n += len(a.Who.Scheme) + len(a.Who.ID) + perACL
		}
	}
	return n
}
