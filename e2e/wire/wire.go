// Package wire is a bare ZooKeeper client for tests.
//
// Deprecated: The client is now internal to Strata's tests. This package keeps its released names.
package wire

import (
	"context"

	"github.com/strata-coord/strata/internal/testkit/faults/wire"
)

type (
	// Conn is a connection to a ZooKeeper server.
	Conn = wire.Conn
	// Dialer opens the network connection for Dial.
	Dialer = wire.Dialer
	// Reply is the response to a request.
	Reply = wire.Reply
	// Session identifies the session to open or resume.
	Session = wire.Session
)

// Errors of a connection.
var (
	ErrExpired = wire.ErrExpired
	ErrLost    = wire.ErrLost
)

// Dial connects to addr, and opens or resumes the session s.
func Dial(ctx context.Context, dial Dialer, addr string, s Session) (*Conn, error) {
	return wire.Dial(ctx, dial, addr, s)
}
