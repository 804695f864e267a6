package peerrpc

import (
	"errors"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// ErrCantFollow indicates that some members do not support the requested feature level.
var ErrCantFollow = ctxerr.NewResult("some members do not support the next feature level yet")

// Reply is the response to a LeaderCall. The field order is part of the wire format.
type Reply struct {
	_msgpack struct{} `msgpack:",as_array"`
	Again    bool     // the responder is not, or no longer, the leader: retry
	Going    bool     // the change has started, and the next leader must continue it
	Fault    uint8    // index into wireErrors; 0 means success
	Why      string   // error message
	Data     []byte
	Stat     tiers.Stat
	Zxid     tiers.Zxid
}

// wireErrors lists the sentinel errors that errors.Is still matches after they were sent in a
// Reply. The indexes are part of the wire format, so append new errors at the end.
var wireErrors = []error{
	nil, tiers.ErrUnknownOutcome, tiers.ErrUnavailable, tiers.ErrStandalone,
	tiers.ErrReconfigInProgress, tiers.ErrBadVersion, tiers.ErrBadArguments,
	tiers.ErrNewConfigNoQuorum, tiers.ErrNoAuth, ErrCantFollow,
}

// Reject returns a reply that reports err. An error that is not in wireErrors is reported as an
// unknown outcome.
func Reject(err error) *Reply {
	a := &Reply{Fault: 1, Why: err.Error()}
	for i, f := range wireErrors {
		if f != nil && errors.Is(err, f) {
			a.Fault = uint8(i)
			break
		}
	}
	return a
}

// Err returns the error that the reply reports, or nil.
func (a *Reply) Err() error {
	switch {
	case a.Fault == 0:
		return nil
	case a.Fault == 1 || int(a.Fault) >= len(wireErrors):
		return &tiers.UnknownOutcomeError{Cause: errors.New(a.Why)}
	}
	return &leaderError{wireErrors[a.Fault], a.Why}
}

// leaderError is a sentinel error with the leader's message.
type leaderError struct {
	kind error
	why  string
}

func (e *leaderError) Error() string { return e.why }

func (e *leaderError) Unwrap() error { return e.kind }
