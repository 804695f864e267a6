package cli

import (
	"context"
	"errors"
	"net"
	"slices"
)

// refusedError describes a refused connection in its own words.
type refusedError struct{ error }

// noMemberError indicates that no listed member can be used. It has each member's error.
type noMemberError []error

func (e noMemberError) Error() string {
	return "cannot use the admin API of any member in --members or STRATA_MEMBERS: " + errors.Join(e...).Error()
}

func (e noMemberError) Unwrap() []error { return e }

// FailedToConnect reports whether an error of an [AdminClient] means that it has reached no server,
// so that the request was not sent. A failed lookup of a name counts too. It reports false if any
// server has refused the client, for example its token.
func FailedToConnect(err error) bool {
	if members, ok := errors.AsType[noMemberError](err); ok {
		responded := func(err error) bool {
			return !FailedToConnect(err) && !errors.Is(err, context.DeadlineExceeded) // probeTimeout
		}
		return !slices.ContainsFunc(members, responded)
	}
	if op, ok := errors.AsType[*net.OpError](err); ok {
		return op.Op == "dial" || op.Op == "proxyconnect"
	}
	_, refused := errors.AsType[refusedError](err)
	return refused
}
