package httpapi

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/strata-coord/strata/internal/agent/agentconn"
	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/clusterquery"
	"github.com/strata-coord/strata/tiers"
)

// Only a member can list the ephemeral znodes of all sessions, and the server of an instance with
// Role Auto uses an agent connection. It therefore asks a voter to search for locks, with the ACL
// identities that the caller would have at a member. If no voter can, for example because none runs
// a server, it searches as an agent does, and reports that in the list's note.

const kindLocks clusterquery.Kind[lockQuery, lockReply] = "locks"

// lockQuery selects up to Limit locks whose path contains Like.
type lockQuery struct {
	Like  string `json:"like"`
	Limit int    `json:"limit"`
}

type lockReply struct {
	List api.LockList `json:"list"`
	// Error is the reason why the search failed, such as a lost quorum. Another voter would fail too.
	Error string `json:"error,omitempty"`
}

// Connect lets an instance with Role Auto send and serve searches. identities returns the ACL
// identities that a caller has at a member.
func (l *Locks) Connect(
	queries *clusterquery.Service, identities func(*http.Request) []tiers.Identity,
) {
	l.queries, l.identities = queries, identities
	clusterquery.Handle(queries, kindLocks, l.respond)
}

// askVoter runs a query at a voter. ok is false if this server does not belong to an instance with
// Role Auto, or if no voter replied.
func askVoter[Q, R any](
	l *Locks, r *http.Request, kind clusterquery.Kind[Q, R], q Q,
) (reply R, ok bool) {
	entry := l.Sessions.entry.Load()
	if l.queries == nil || entry == nil || entry.Cluster == nil {
		return reply, false
	}
	conn, _ := entry.Conn.(*agentconn.Conn)
	if conn == nil {
		return reply, false
	}
	// The voter that serves the instance is known to be running. Ask the others only if it fails.
	for _, members := range [][]string{{conn.Client.Member()}, nil} {
		result, err := clusterquery.Ask(r.Context(), l.queries, kind,
			clusterquery.Query[Q]{Args: q, Caller: l.identities(r), Members: members})
		if err != nil {
			break
		}
		if len(result.Replies) > 0 {
			return result.Replies[0].Value, true
		}
	}
	return reply, false
}

// respond serves kindLocks from the replica of this process's member.
func (l *Locks) respond(
	ctx context.Context, caller []tiers.Identity, q lockQuery,
) (lockReply, error) {
	d := l.Sessions.directory()
	switch {
	case q.Limit < 1:
		return lockReply{}, fmt.Errorf("invalid limit %d: want a positive number", q.Limit)
	case d == nil:
		return lockReply{}, errors.New("this instance is not a voter")
	case d.Err() != nil:
		return lockReply{}, d.Err()
	}
	find := &ContenderFinder{at: func(context.Context, string) (*contenders, error) {
		if err := checkCaughtUp(l.Sessions.entry.Load(), "list the locks"); err != nil {
			return nil, err
		}
		c := &contenders{tier: d.Tier(), at: make(map[tiers.SessionID]string)}
		for _, id := range d.IDs() {
			if paths := d.Ephemerals(id); len(paths) > 0 {
				s, _ := d.Lookup(id)
				c.at[id], c.paths = s.Member, append(c.paths, paths...)
			}
		}
		return c, nil
	}}
	all, err := l.cachedSurvey(ctx, find, caller, q.Like)
	if err != nil {
		return lockReply{Error: err.Error()}, nil
	}
	return lockReply{List: q.selectFrom(&all)}, nil
}
