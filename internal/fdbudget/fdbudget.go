// Package fdbudget passes a server's budget of file descriptors to package zkcompat.
package fdbudget

import (
	"net"

	"golang.org/x/sync/semaphore"
)

// Listener is a value for zkcompat.Config.Listen. It makes each ZooKeeper connection, including
// those with TLS, take one descriptor from Budget, or be refused.
type Listener struct {
	net.Listener // may be nil, like Config.Listen
	Budget       *semaphore.Weighted
}
