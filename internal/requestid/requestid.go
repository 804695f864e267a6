// Package requestid encodes unique write IDs in a [tiers.RequestID].
//
// An xid does not identify a write, because clients such as kazoo restart their xids on every
// connection of a session. The two high bits of an ID select its form:
//
//	0x  plain      the caller's number, unchanged
//	10  qualified  epoch (29 bits), xid (31 bits), attempt (2 bits)
//	11  generated  a counter with a random start, for writes without an xid
//
// The state machine only compares IDs for equality, so it applies and seals all forms identically.
// IDs are stored in logs and snapshots: the layout must not change.
package requestid

import (
	"math/rand/v2"

	"github.com/strata-coord/strata/tiers"
)

const (
	attemptBits = 2
	xidBits     = 31
	epochBits   = 29
	formShift   = attemptBits + xidBits + epochBits

	qualified = 0b10
	generated = 0b11

	maxAttempt = 1<<attemptBits - 1
	maxXid     = 1<<xidBits - 1

	// maxCounterGap is the largest difference between two generated request IDs at which they are
	// assumed to come from the same Counter.
	maxCounterGap = 1 << 32
)

// Epoch distinguishes the periods of a ZooKeeper session in which the client's request numbers
// (xids) keep increasing. A period is usually one connection. Epoch 0 belongs to the connection
// that opened the session, and all others are random.
type Epoch uint32

const restartedFlag Epoch = 1 << (epochBits - 1)

func randomEpoch() Epoch { return 1 + rand.N(restartedFlag-1) }

// Restarted reports whether the client is known to have restarted its request numbers (xids) at the
// beginning of this epoch.
func (e Epoch) Restarted() bool { return e&restartedFlag != 0 }

// Qualify combines the epoch with a client's request number into a unique ID for the first attempt
// of that write. The number must satisfy IsXid.
func (e Epoch) Qualify(xid tiers.RequestID) tiers.RequestID {
	return qualified<<formShift | tiers.RequestID(e)<<(xidBits+attemptBits) | xid<<attemptBits
}

// Attempts returns the IDs that the first attempt and the retries of a write can have, given the
// client's request number in this epoch.
func (e Epoch) Attempts(xid tiers.RequestID) []tiers.RequestID {
	ids := make([]tiers.RequestID, maxAttempt+1)
	for i := range ids {
		ids[i] = e.Qualify(xid) + tiers.RequestID(i)
	}
	return ids
}

// IsXid reports whether id is an unmodified ZooKeeper request number (xid), as opposed to an ID
// that this package built.
func IsXid(id tiers.RequestID) bool { return id > 0 && id <= maxXid }

// Split is the inverse of Epoch.Qualify: it returns the epoch and the client's request number in
// id. For other IDs it returns 0, id and false.
func Split(id tiers.RequestID) (e Epoch, xid tiers.RequestID, ok bool) {
	if id>>formShift != qualified {
		return 0, id, false
	}
	e = Epoch(id >> (xidBits + attemptBits) & (1<<epochBits - 1))
	return e, id >> attemptBits & maxXid, true
}

// Precedes reports whether the request IDs a and b come from the same sender, and a belongs to the
// earlier write. IDs of different forms, epochs or counters are unordered.
func Precedes(a, b tiers.RequestID) bool {
	switch b >> formShift {
	case qualified:
		epochA, xidA, ok := Split(a)
		epochB, xidB, _ := Split(b)
		return ok && epochA == epochB && xidA < xidB
	case generated:
		return a < b && b-a < maxCounterGap
	}
	return a < b
}

// Retry returns a new ID for resending a write after the cluster has barred its previous ID from
// being applied. It returns 0 if id contains no client request number (xid). The first retries stay
// within Epoch.Attempts, so that canceling a write by its xid also cancels them.
func Retry(id tiers.RequestID) tiers.RequestID {
	epoch, xid, ok := Split(id)
	switch {
	case !IsXid(xid):
		return 0
	case ok && id&maxAttempt < maxAttempt:
		return id + 1
	case !ok || epoch.Restarted(): // a seal of the plain xid must not cover the retry
		return (randomEpoch() | restartedFlag).Qualify(xid)
	}
	return randomEpoch().Qualify(xid)
}

// Counter generates request IDs for writes that have no ZooKeeper request number (xid). The zero
// value is ready to use. It is not safe for concurrent use.
type Counter struct{ last tiers.RequestID }

// Next returns a new ID.
func (c *Counter) Next() tiers.RequestID {
	if c.last == 0 {
		// Start the counter at a random value in the lower half of its range, so that it cannot
		// overflow.
		c.last = generated<<formShift | rand.N[tiers.RequestID](1<<(formShift-1))
	}
	c.last++
	return c.last
}

// Sequence observes the request numbers (xids) of one connection, and starts a new Epoch when the
// client restarts them. The zero value starts in epoch 0. It is not safe for concurrent use.
type Sequence struct {
	epoch Epoch
	last  uint32 // xid
}

// Resumed returns the Sequence of a connection that attached to an existing session.
func Resumed() Sequence {
	return Sequence{epoch: randomEpoch(), last: 1} // xid 1 reveals a restart
}

// Observe records the client's latest request number, which must satisfy IsXid. A number that does
// not increase starts a new epoch.
func (s *Sequence) Observe(xid tiers.RequestID) {
	if uint32(xid) <= s.last {
		s.epoch = randomEpoch() | restartedFlag
	}
	s.last = uint32(xid)
}

// Epoch returns the Epoch that the last observed request number belongs to.
func (s *Sequence) Epoch() Epoch { return s.epoch }
