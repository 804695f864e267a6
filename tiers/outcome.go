package tiers

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
)

// WriteID uniquely and permanently identifies a transaction of the replicated tree across the
// cluster. It consists of the number of the member that received the transaction, that member's
// incarnation (which changes at each restart), and a sequence number. It is zero for a transaction
// that was rejected before it was numbered, and in tiers that complete writes synchronously.
type WriteID struct {
	Member      uint32
	Incarnation uint32
	Number      uint64
}

// String formats the ID as MEMBER-INCARNATION-NUMBER, in decimal.
func (w WriteID) String() string {
	return fmt.Sprintf("%d-%d-%d", w.Member, w.Incarnation, w.Number)
}

// ErrWriteID is returned by [ParseWriteID] for malformed input.
var ErrWriteID = ctxerr.NewResult(
	"invalid write ID: want MEMBER-INCARNATION-NUMBER, such as 1-3-4711",
)

// ParseWriteID parses the format produced by [WriteID.String]. It returns an error that matches
// [ErrWriteID] if s is malformed.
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

// Fate classifies the outcome of a transaction.
type Fate uint8

const (
	// FateOpen means that the transaction has not been applied yet but may still be in flight.
	FateOpen Fate = iota
	FateApplied
	FateFailed    // the transaction failed and changed nothing; see Outcome.Err
	FateNever     // the transaction was not applied and never will be
	FateForgotten // the transaction is older than the outcomes that members retain
	// FateAmbiguous means that the session may have used the request ID for more than one write, so
	// the outcome cannot be determined. Outcome.Write identifies the latest recorded match, if any.
	// The lookup does not prevent a delayed write from being applied.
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

// Outcome is the recorded result of a transaction. Every member retains the outcomes of recent
// transactions, so that a client can look one up after [ErrUnknownOutcome].
type Outcome struct {
	Fate    Fate
	Write   WriteID // zero if unknown
	Session SessionID
	Request RequestID
	// Zxid is the zxid of the transaction. For a failed transaction, it is the last zxid that had
	// been applied when the transaction failed.
	Zxid Zxid
	Time time.Time // when the transaction was decided, by the leader's clock
	// Path is the result of the transaction's first create, including any sequence number. Without
	// a create, it is the path of the first setData that created its znode; see [AutoCreate]. For a
	// failed transaction, it is the first KiB of the path of the operation that failed.
	Path string
	Op   int   // index of the operation that failed
	Err  error // for FateFailed, the cause; it matches one of this package's errors
	// Version is the data version that the first setData op on an existing znode produced. It is 0
	// if there was none, or if the member learned of the txn from a snapshot.
	Version int32
}

// ErrSealed means that a transaction arrived late and was rejected, because an outcome lookup had
// already reported it as never applied. Such a lookup seals the transaction, that is, bars it from
// being applied, so that its answer stays true.
var ErrSealed = ctxerr.NewResult("write arrived after an outcome lookup reported it as never applied")
