package peernet

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/turns"
)

const (
	// maxTurnWait is how long a TLS handshake waits for its first turn. The rest of helloTimeout
	// remains for completing it.
	maxTurnWait = helloTimeout - time.Second
	// busyTimeout is how long a connection stays open after its handshake got no turn. It exceeds
	// the dialer's deadline by a margin for a slow dialer.
	busyTimeout = 2 * helloTimeout
)

type priorityKey struct{}

// WithPriority returns a context for dials that claim priority for their TLS handshakes. It is for
// agents that lose a lock unless they connect soon. Streams between members always claim priority.
func WithPriority(ctx context.Context) context.Context {
	return context.WithValue(ctx, priorityKey{}, true)
}

// HasPriority reports whether ctx was derived from [WithPriority].
func HasPriority(ctx context.Context) bool { return ctx.Value(priorityKey{}) != nil }

// newAcceptor returns the Acceptor of a listener, or nil if own is nil. node may be nil.
func newAcceptor(node *turns.Node, own *certs.Source) *turns.Acceptor {
	if own == nil {
		return nil
	}
	if node == nil {
		node = turns.NewNode()
	}
	return node.NewAcceptor(&tls.Config{
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return own.Server(), nil },
	})
}

// acceptTLS performs the listener's side of a TLS handshake. If the node is too busy, it sends
// nothing, and returns turns.ErrBusy only once the dialer has given up. An agent with optional TLS
// would take an earlier close for a member without TLS, and retry in plaintext.
func acceptTLS(a *turns.Acceptor, c net.Conn) (secured, error) {
	ctx, cancel := context.WithTimeout(context.Background(), maxTurnWait)
	defer cancel()
	t, err := a.Handshake(ctx, c)
	if errors.Is(err, turns.ErrBusy) && c.SetReadDeadline(time.Now().Add(busyTimeout)) == nil {
		_, _ = io.Copy(io.Discard, c) // returns when either side closes c, or at the deadline
	}
	return secured{Conn: t}, certs.Explain(err)
}
