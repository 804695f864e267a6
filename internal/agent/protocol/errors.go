package protocol

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
)

// Failure is the wire form of an error. The zero value represents nil.
type Failure struct {
	_msgpack struct{} `msgpack:",as_array"`
	Is       []int32  // indexes of the matching sentinels
	Text     string   // the message, without Op and Path
	Op, Path string   // the operation and path of a *tiers.OpError
	Detail   uint8    // the error type that the remaining fields describe
	Texts    []string
	Numbers  []int64
	Write    WriteID
}

// Values of Failure.Detail, which identifies the type of an encoded error. Each comment lists the
// error's fields that are sent in Failure.Texts and, after the semicolon, in Failure.Numbers.
const (
	detailContract uint8 = 1 // tier, path, what, hint
	detailStale    uint8 = 2 // path; staleness, bound, known
	detailSize     uint8 = 3 // size, limit
	detailOutcome  uint8 = 4 // write
	detailValue    uint8 = 5 // rule, key, reason; line
	detailLimited  uint8 = 6 // limit; after
)

// sentinels lists, by wire number, the errors that still match errors.Is after crossing the
// connection. The numbers must never change.
var sentinels = []error{
	0: nil, 1: tiers.ErrNoNode, 2: tiers.ErrNodeExists, 3: tiers.ErrNotEmpty,
	4: tiers.ErrBadVersion, 5: tiers.ErrNoAuth, 6: tiers.ErrInvalidACL, 7: tiers.ErrEphemeral,
	8: tiers.ErrBadArguments, 9: tiers.ErrQuotaExceeded, 10: tiers.ErrTooLarge,
	11: tiers.ErrNoWatcher, 12: tiers.ErrSessionExpired, 13: tiers.ErrSessionMoved,
	14: tiers.ErrBadPassword, 15: tiers.ErrRolledBack, 16: tiers.ErrNotTried,
	17: tiers.ErrUnavailable, 18: tiers.ErrNoSpace, 19: tiers.ErrUnknownOutcome,
	20: tiers.ErrStale, 21: tiers.ErrContract, 22: tiers.ErrClosed, 23: tiers.ErrSealed,
	24: tiers.ErrNoHistory, 25: tiers.ErrNoRevision, 26: tiers.ErrBadValue,
	27: sessioninfo.ErrNoIDs, 28: locknames.ErrMisordered, 29: sessioninfo.ErrEnded,
	30: tiers.ErrNoChangeLog, 31: tiers.ErrCompacted,
}

// wireTexts holds the messages that are sent for some unwrapped sentinel errors. They differ from
// the errors' own messages, and stay because release 0.12.0 sends them and recognizes those errors
// by them.
var wireTexts = map[error]string{
	tiers.ErrNodeExists:     "znode exists already",
	tiers.ErrNoAuth:         "caller lacks the permission",
	tiers.ErrTooLarge:       "txn is too large",
	tiers.ErrSessionExpired: "session has ended",
	tiers.ErrRolledBack:     "undone: a later op of the txn failed",
	tiers.ErrNotTried:       "not tried: an earlier op of the txn failed",
	tiers.ErrUnavailable:    "not available now",
	tiers.ErrStale:          "state is too old",
	tiers.ErrContract:       "not offered by this tier",
	tiers.ErrSealed:         "declared never to apply before it arrived",
	tiers.ErrNoHistory:      "no former versions are kept here",
	tiers.ErrNoRevision:     "this version is not kept",
}

// wireText returns the message by which peers recognize an unwrapped sentinel error.
func wireText(sentinel error) string {
	return cmp.Or(wireTexts[sentinel], sentinel.Error())
}

// peerError is an error that matches the same sentinels as the peer's original.
type peerError struct {
	text string
	is   []error
}

func (e *peerError) Error() string { return e.text }

func (e *peerError) Unwrap() []error { return e.is }

// WithCause returns an error with the text of err that matches both err and cause.
func WithCause(err, cause error) error {
	return &peerError{text: err.Error(), is: []error{err, cause}}
}

// EncodeError returns the wire form of err, which may be nil.
func EncodeError(err error) Failure {
	if err == nil {
		return Failure{}
	}

	f := Failure{Text: err.Error()}
	if op, ok := errors.AsType[*tiers.OpError](err); ok && op.Err != nil {
		f.Op, f.Path, f.Text = op.Op, op.Path, op.Err.Error()
	}
	for i, e := range sentinels {
		if e != nil && errors.Is(err, e) {
			f.Is = append(f.Is, int32(i))
		}
	}
	if len(f.Is) == 1 && f.Text == sentinels[f.Is[0]].Error() {
		f.Text = wireText(sentinels[f.Is[0]])
	}

	var (
		contract *tiers.ContractError
		stale    *tiers.StaleError
		size     *tiers.TooLargeError
		unknown  *tiers.UnknownOutcomeError
		value    *tiers.ValueError
		limited  *tiers.LimitedError
	)
	switch {
	case errors.As(err, &contract):
		f.Detail = detailContract
		f.Texts = []string{contract.Tier, contract.Path, contract.What, contract.Hint}
	case errors.As(err, &stale):
		f.Detail, f.Texts = detailStale, []string{stale.Path}
		f.Numbers = []int64{int64(stale.Staleness), int64(stale.Bound), 0}
		if stale.Known {
			f.Numbers[2] = 1
		}
	case errors.As(err, &size):
		f.Detail, f.Numbers = detailSize, []int64{int64(size.Size), int64(size.Limit)}
	case errors.As(err, &value):
		f.Detail, f.Numbers = detailValue, []int64{int64(value.Line)}
		f.Texts = []string{value.Rule, value.Key, value.Reason}
	case errors.As(err, &limited):
		f.Detail, f.Texts = detailLimited, []string{limited.Limit}
		f.Numbers = []int64{int64(limited.After)}
	case errors.As(err, &unknown):
		f.Detail, f.Write, f.Text = detailOutcome, EncodeWriteID(unknown.Write),
			fmt.Sprint(unknown.Cause)
	}
	return f
}

// Decode returns an error that is equivalent, for errors.Is and errors.As, to the encoded one.
func (f *Failure) Decode() error {
	if len(f.Is) == 0 && f.Text == "" && f.Op == "" {
		return nil
	}
	err := f.decodeCause()
	if f.Op != "" || f.Path != "" {
		err = &tiers.OpError{Op: f.Op, Path: f.Path, Err: err}
	}
	return err
}

func (f *Failure) decodeCause() error {
	// Pad both lists, so that error fields that the peer omitted decode as zero values.
	texts, numbers := append(f.Texts, "", "", "", ""), append(f.Numbers, 0, 0, 0)
	switch f.Detail {
	case detailContract:
		return &tiers.ContractError{Tier: texts[0], Path: texts[1], What: texts[2], Hint: texts[3]}
	case detailStale:
		return &tiers.StaleError{
			Path: texts[0], Staleness: time.Duration(numbers[0]), Bound: time.Duration(numbers[1]),
			Known: numbers[2] != 0,
		}
	case detailSize:
		return &tiers.TooLargeError{Size: int(numbers[0]), Limit: int(numbers[1])}
	case detailValue:
		return &tiers.ValueError{Rule: texts[0], Key: texts[1], Reason: texts[2],
			Line: int(numbers[0])}
	case detailLimited:
		return &tiers.LimitedError{Limit: texts[0], After: time.Duration(numbers[0])}
	case detailOutcome:
		return &tiers.UnknownOutcomeError{Cause: errors.New(f.Text), Write: f.Write.Decode()}
	}
	e := &peerError{text: f.Text}
	for _, n := range f.Is {
		if n > 0 && int(n) < len(sentinels) {
			e.is = append(e.is, sentinels[n])
		}
	}
	// Return a bare sentinel itself, so that callers can compare it with ==.
	if len(e.is) == 1 && e.text == wireText(e.is[0]) {
		return e.is[0]
	}
	return e
}

// ErrReconnect closes a connection so that the agent selects a member again.
var ErrReconnect = errors.New("the member's state has changed: reconnect")
