package clustertest

import (
	"context"
	"sync"
	"time"

	"github.com/strata-coord/strata/session"
	"github.com/strata-coord/strata/tiers"
)

// SessionTimeout is the timeout of the sessions that a [Node] opens.
const SessionTimeout = 10 * time.Second

// Node stands in for a coord.Node in recipes: it opens a session on first use and again after a
// session loss. Its methods are safe for concurrent use.
//
// To inject faults, wrap Backend or Table while the node is idle. An open session keeps the values
// that it was opened with.
type Node struct {
	Backend tiers.Tier
	Table   tiers.SafeSessions

	mu      sync.Mutex
	session *session.Session // guarded by mu
}

// NewNode returns a node without a session. If it opens one, the caller must call Leave.
func (c *Cluster) NewNode() *Node { return &Node{Backend: c.Sessions.Tier(), Table: c.Sessions} }

// Tier returns Backend.
func (n *Node) Tier() tiers.Tier { return n.Backend }

// Session returns the node's live session, opening one if necessary.
func (n *Node) Session(ctx context.Context) (*session.Session, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.session != nil && n.session.Context().Err() == nil {
		return n.session, nil
	}
	s, err := session.Open(ctx, n.Backend, n.Table, SessionTimeout)
	n.session = s
	return s, err
}

// LastSession returns the result of the latest call to Session, even if that session has expired
// or was closed. It returns nil before the first call and after a failed one.
func (n *Node) LastSession() *session.Session {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.session
}

// Leave closes the node's session, if any. The node remains usable.
func (n *Node) Leave() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.session != nil {
		// Ignore the error, because injected faults can make Close fail. Tests check the outcome in
		// the tree.
		_ = n.session.Close(context.Background())
	}
}
