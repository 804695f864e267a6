package coord

import (
	"context"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/peerrpc"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

const configNodePath = "/zookeeper/config"

// Reconfig changes the members of the cluster for good, and returns the new content of
// /zookeeper/config with its Stat. It may be asked of any member, and of a member that it removes.
// The steps are taken one at a time, voters first; if it fails, those that were taken stay, and the
// znode tells what the members are now.
//
// Errors: *tiers.OpError with tiers.ErrSessionExpired, ErrStandalone, ErrReconfigInProgress,
// ErrBadVersion, ErrBadArguments, ErrNewConfigNoQuorum, ErrNoAuth, in this order; ErrUnavailable;
// ErrUnknownOutcome: the leader was lost meanwhile, and the next one may go on.
func (n *Node) Reconfig(ctx context.Context, r tiers.Reconfig) (tiers.View, error) {
	fail := func(err error) (tiers.View, error) {
		return tiers.View{}, &tiers.OpError{Op: "reconfig", Path: configNodePath, Err: err}
	}
	m := n.member()
	if m == nil {
		return fail(ErrNotMember)
	}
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
	// Watchers at this member are told before the answer is, unless it is slow.
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := m.strong.WaitZxid(ctx, a.Zxid); err != nil {
		m.log.Debug("this member does not show the new configuration yet", "err", err)
	}
	return tiers.View{Data: a.Data, Stat: a.Stat, Zxid: a.Zxid}, nil
}
