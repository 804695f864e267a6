package coord

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/coord/internal/sessions"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// replicated is the strong tier as the session table sees it.
type replicated struct {
	*strong.Tier
	// affiliation has this member's number and the cluster's key from the previous run, before a
	// quorum has confirmed them. It may be nil if they are not needed.
	affiliation *membership.Affiliation
	opened      time.Time // when this member started; zero: alone is not needed
}

// aloneAfter is the time after which a starting member without a majority counts as alone.
const aloneAfter = 2 * time.Second

// alone tells that this member has found no majority since its start, and there is no leader.
func (r replicated) alone() bool {
	if _, known := r.Freshness(); known || r.opened.IsZero() || time.Since(r.opened) < aloneAfter {
		return false
	}
	leader, _ := r.Leader()
	return leader == ""
}

// ReadOnly is the strong tier's, or alone: nothing can be decided.
func (r replicated) ReadOnly() bool { return r.Tier.ReadOnly() || r.alone() }

var _ eventual.Register = (*register)(nil)

// Number is this member's, and that of its start, which only grows: so sessions can be opened
// before the leader has heard of the start.
func (r replicated) Number() (member, incarnation uint32, ok bool) {
	member, incarnation, ok = r.Tier.Number()
	if !ok && r.affiliation != nil {
		member, ok = r.affiliation.Number()
	}
	return member, incarnation, ok
}

func (r replicated) Key() []byte {
	key := r.Tier.Key()
	if len(key) == 0 && r.affiliation != nil {
		key = r.affiliation.Key()
	}
	return key
}

// RefusesLate is so in clusters above the level of release 0.1.0.
func (r replicated) RefusesLate() bool { return r.Level() > 0 }

// TreeOf is the strong tier, by which routes lead to the same tree.
func (r replicated) TreeOf() tiers.Tier { return r.Tier }

func (r replicated) Zxid() tiers.Zxid {
	v, err := r.ReadLocal(tiers.Query{Want: tiers.WantNothing})
	if err != nil {
		return 0 // it reads nothing, so nothing can be wrong
	}
	return v.Zxid
}

func (r replicated) hosted(s strong.Session) bool {
	member, incarnation, ok := r.Number()
	return ok && s.Host == member && s.Incarnation == incarnation
}

func (r replicated) SessionState(id tiers.SessionID) (sessions.State, bool) {
	s, state := r.Lookup(id)
	switch state {
	case strong.SessionLive:
		return sessions.Live, r.hosted(s)
	case strong.SessionEnded:
		return sessions.Ended, false
	}
	return sessions.Unknown, false
}

// OnSessionMove leaves out what was before this start: a session that has come here since, without
// a majority, has not moved away by that.
func (r replicated) OnSessionMove(f func(sessions.Move)) {
	r.Tier.OnSessionMove(func(s strong.Session) {
		hosted := r.hosted(s)
		if _, caughtUp := r.Freshness(); hosted || caughtUp {
			f(sessions.Move{ID: s.ID, Hosted: hosted, Since: s.Since, AsOf: s.AsOf})
		}
	})
}

func (r replicated) Owns(id tiers.SessionID) bool {
	s, state := r.Lookup(id)
	return state == strong.SessionLive && s.Ephemerals > 0
}

// register is the replicated tree as the eventual tier sees it: it decides when sessions end.
type register struct {
	tier replicated
	// table is this member's; nil before there is one.
	table atomic.Pointer[sessions.Manager]
	// asked are the sessions whose listing is under way.
	asked sync.Map
}

var _ eventual.Register = (*register)(nil)

func (r *register) Life(id tiers.SessionID) eventual.Life {
	heard, closed := r.heard(id)
	switch state, hosted := r.tier.SessionState(id); {
	case closed:
		return eventual.LifeEnded
	case hosted && (r.table.Load() == nil || !heard.IsZero()):
		return eventual.LifeHere // not if its client has gone to a member without a majority
	case state == sessions.Live:
		return eventual.LifeLive
	case state == sessions.Ended:
		return eventual.LifeEnded
	}
	return eventual.LifeUnknown
}

func (r *register) Heard(id tiers.SessionID) time.Time {
	at, _ := r.heard(id)
	return at
}

func (r *register) heard(id tiers.SessionID) (at time.Time, closed bool) {
	if table := r.table.Load(); table != nil {
		return table.Heard(id)
	}
	return at, false
}

// Closed lets the eventual tier distinguish a closed session from an expired one before gossip
// delivers its tombstones.
func (r *register) Closed(id tiers.SessionID) bool {
	s, _ := r.tier.Lookup(id)
	return s.Closed
}

func (r *register) Decides() bool { return !r.tier.ReadOnly() }

// List opens the session at this member, which never hears of its client: so it ends after its
// timeout, unless the client comes back and is attached somewhere.
func (r *register) List(id tiers.SessionID, timeout time.Duration) {
	if _, asked := r.asked.LoadOrStore(id, true); asked {
		return
	}
	open := tiers.Op{
		Kind: tiers.OpOpenSession, Timeout: timeout, AsOf: r.tier.Zxid(),
	}
	r.tier.Submit(context.Background(), tiers.Txn{Session: id, Ops: []tiers.Op{open}}).
		Then(func(tiers.Receipt, error) { r.asked.Delete(id) })
}
