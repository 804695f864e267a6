package tiers

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// WriteID identifies a txn of the replicated tree, for ever and at every member: by the member that
// took it, the start of that member, and its number there. It is zero for a txn that was refused
// before it got a number, and for tiers that need none because they answer at once.
type WriteID struct {
	Member      uint32
	Incarnation uint32
	Number      uint64
}

// String returns MEMBER-INCARNATION-NUMBER in decimal.
func (w WriteID) String() string {
	return fmt.Sprintf("%d-%d-%d", w.Member, w.Incarnation, w.Number)
}

// ErrWriteID says that a text does not come from WriteID.String.
var ErrWriteID = errors.New(
	"malformed id of a write: want MEMBER-INCARNATION-NUMBER, like 1-3-4711",
)

// ParseWriteID parses the result of WriteID.String. Error: ErrWriteID.
func ParseWriteID(s string) (WriteID, error) {
	parts := strings.Split(s, "-")
	if len(parts) != 3 {
		return WriteID{}, fmt.Errorf("%w: %.40q", ErrWriteID, s)
	}
	var n [3]uint64
	for i, bits := range []int{32, 32, 64} {
		var err error
		if n[i], err = strconv.ParseUint(parts[i], 10, bits); err != nil || n[i] == 0 {
			return WriteID{}, fmt.Errorf("%w: %.40q", ErrWriteID, s)
		}
	}
	return WriteID{uint32(n[0]), uint32(n[1]), n[2]}, nil
}

// Fate says what became of a txn.
type Fate uint8

const (
	// FateOpen: it is not applied yet, but may be on its way.
	FateOpen Fate = iota
	FateApplied
	FateFailed    // decided, and nothing was changed: Outcome.Err says why
	FateNever     // not applied, and never will be
	FateForgotten // older than what members remember
	// FateAmbiguous means that the session may have used the request ID for more than one write.
	// Outcome.Write identifies the latest recorded candidate, if any. Nothing was sealed.
	FateAmbiguous
)

func (f Fate) String() string {
	switch f {
	case FateOpen:
		return "open"
	case FateApplied:
		return "applied"
	case FateFailed:
		return "failed"
	case FateNever:
		return "never"
	case FateForgotten:
		return "forgotten"
	case FateAmbiguous:
		return "ambiguous"
	}
	return "unknown fate"
}

// Outcome says what became of a txn. Every member remembers it.
type Outcome struct {
	Fate    Fate
	Write   WriteID // zero: not known
	Session SessionID
	Request RequestID
	// Zxid is the txn's own; of a failed txn, what was applied when it was decided.
	Zxid Zxid
	Time time.Time // when it was decided, by the leader's clock
	// Path is that of the first znode that was created, with its sequence number, or of the op that
	// failed.
	Path string
	Op   int   // the index of the op that failed
	Err  error // of FateFailed: an error of this package
	// Version is the data version that the first setData op produced. It is 0 if there was none, or
	// if the member learned of the txn from a snapshot.
	Version int32
}

// ErrSealed says that a caller had asked for the txn's outcome before it arrived, and it was then
// declared never to apply.
var ErrSealed = errors.New("declared never to apply before it arrived")
