package coord

import (
	"context"
	"fmt"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// Session is a session that the application holds. Its methods are documented in package session.
type Session = session.Session

// Standing describes how certain a session's holder can be that the session is still alive.
type Standing = session.Standing

// ErrNotRenewed indicates that a session was ended locally because its lease was not renewed in
// time, so the cluster could expire it at any moment.
var ErrNotRenewed = session.ErrNotRenewed

// Session returns the node's shared session, which locks and service registrations use by default.
// The session is opened on first use, and replaced by a new one if it has been lost.
func (n *Node) Session(ctx context.Context) (*Session, error) {
	c := n.backend.settings()
	timeout := min(max(5*c.Tick, c.MinSessionTimeout), c.MaxSessionTimeout)
	return n.own.Shared(ctx, timeout)
}

// NewSession opens an additional session with the given timeout. The session ends when it or the
// node is closed.
func (n *Node) NewSession(ctx context.Context, timeout time.Duration) (*Session, error) {
	return n.own.Open(ctx, timeout)
}

// NewSession is like [session.Open], but accepts a [tiers.Sessions], such as the result of
// [Node.Sessions]. It returns [tiers.ErrBadArguments] if sessions does not also implement
// [tiers.SafeSessions].
func NewSession(
	ctx context.Context, t tiers.Tier, sessions tiers.Sessions, timeout time.Duration,
) (*Session, error) {
	table, ok := sessions.(tiers.SafeSessions)
	if !ok {
		return nil, fmt.Errorf("open a session: %w: %T does not report lease deadlines: "+
			"implement the SafeUntil method of tiers.SafeSessions", tiers.ErrBadArguments, sessions)
	}
	return session.Open(ctx, t, table, timeout)
}
