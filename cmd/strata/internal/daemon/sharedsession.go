package daemon

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/discovery/discoveryhttp"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/traffic"
)

// registrationTimeout is how long the instances of the services setting outlive this process.
const registrationTimeout = 30 * time.Second

// sharedSession is the session of some entries. Unlike the node's own, it outlives the node.
type sharedSession struct {
	node    discoveryhttp.Node
	users   atomic.Int32     // the entries that have not called release
	opening chan struct{}    // semaphore that guards session
	session *session.Session // nil until it is needed
}

func newSharedSession(node discoveryhttp.Node) *sharedSession {
	return &sharedSession{node: node, opening: make(chan struct{}, 1)}
}

// Session returns the session, and opens a new one if it has expired.
func (s *sharedSession) Session(ctx context.Context) (_ *session.Session, err error) {
	select {
	case s.opening <- struct{}{}:
		defer func() { <-s.opening }()
	case <-ctx.Done():
		return nil, &tiers.OpError{Op: "open a session", Err: ctxerr.Of(ctx)}
	}
	if s.session == nil || s.session.Context().Err() != nil {
		// Bypass rate limits, because throttling would make healthy instances disappear.
		ctx = traffic.WithTag(sideband.ForClient(ctx), "services setting")
		s.session, err = s.node.NewSession(ctx, registrationTimeout)
	}
	return s.session, err
}

// release abandons the session after its last user. Closing it would delete its znodes.
func (s *sharedSession) release() {
	if s.users.Add(-1) == 0 && s.session != nil {
		_ = s.session.Abandon(context.Background(), tiers.ErrClosed) // the session expires anyway
	}
}
