// Package wire is a bare ZooKeeper client for tests.
//
// Deprecated: The client is now internal to Strata's tests. This package keeps its released names.
package wire

import (
	"context"

	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

type (
	// Conn is a connection to a ZooKeeper server.
	Conn = zkclient.Conn
	// Dialer opens the network connection for Dial.
	Dialer = zkclient.Dialer
	// Reply is the response to a request.
	Reply = zkclient.Reply
	// Session identifies the session to open or resume.
	Session = zkclient.Session
)

// Errors of a connection.
var (
	ErrExpired = zkclient.ErrExpired
	ErrLost    = zkclient.ErrLost
)

// Dial connects to addr, and opens or resumes the session s.
func Dial(ctx context.Context, dial Dialer, addr string, s Session) (*Conn, error) {
	return zkclient.Dial(ctx, dial, addr, s)
}
