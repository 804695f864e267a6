package coord

import (
	"context"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

const configNodePath = "/zookeeper/config"

// NoClientAddress is the [Config.ClientAddress] of a member that publishes no client address, so
// that clients such as Curator keep their own connect string.
const NoClientAddress = membership.NoClient

// Reconfig changes the cluster's membership like ZooKeeper's reconfig operation, and returns the
// new contents and Stat of /zookeeper/config. It may be called on any member, including one that it
// removes. Members are changed one at a time, voters first. If a step fails, earlier steps are not
// rolled back, and /zookeeper/config shows the resulting membership. A request that takes the vote
// from a healthy voter is rejected unless a majority of the resulting voters can write.
//
// Errors are of type [*tiers.OpError]. In order of precedence, a rejected request wraps
// tiers.ErrSessionExpired, ErrStandalone, ErrReconfigInProgress, ErrBadVersion, ErrBadArguments,
// ErrNewConfigNoQuorum or ErrNoAuth. ErrUnavailable means that there is no leader.
// ErrUnknownOutcome means that the leader failed during the change, which the next leader may
// complete.
func (n *Node) Reconfig(ctx context.Context, r tiers.Reconfig) (_ tiers.View, err error) {
	defer n.catchUpAgent(ctx, &err)
	fail := func(err error) (tiers.View, error) {
		return tiers.View{}, &tiers.OpError{Op: "reconfig", Path: configNodePath, Err: err}
	}
	if n.forwards() {
		result, err := n.forward(ctx, forwardRequest{Op: forwardReconfig, Reconfig: r}, nil)
		if err != nil {
			return fail(err)
		}
		return result.Config, nil
	}
	if err := ctxerr.Of(ctx); err != nil {
		return fail(err)
	}
	m := memberOf(n)
	if m == nil {
		return fail(ErrNotMember)
	}
	record := m.audit.BeginReconfig(ctx, &r)
	defer func() { record(err) }()
	if r.Session != 0 {
		if _, state := m.strong.Lookup(r.Session); state == strong.SessionEnded {
			return fail(tiers.ErrSessionExpired)
		}
	}
	call := &membership.ReconfigRequest{Reconfig: r}
	a, err := m.leader.Do(ctx, &peerrpc.LeaderCall{
		Method: peerrpc.MethodReconfig, Request: call,
		Local: func(ctx context.Context) *peerrpc.Reply {
			return m.membership.Reconfigure(ctx, call)
		},
		OnRedirect: func(a *peerrpc.Reply) { call.Going = call.Going || a.Going },
	})
	if err != nil {
		return fail(err)
	}
	// Wait briefly for this member to apply the change, so that its watchers are notified before
	// the caller gets the response.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := m.strong.WaitZxid(ctx, a.Zxid); err != nil {
		m.log.Debug("this member has not yet applied the new cluster configuration", "err", err)
	}
	return tiers.View{Data: a.Data, Stat: a.Stat, Zxid: a.Zxid}, nil
}
