package coord

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/sessioninfo"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// sessionDirectory implements sessioninfo.Directory for one query.
type sessionDirectory struct {
	m *member
	// registered holds the last heartbeats of the registered sessions. It is nil until it is needed.
	registered map[tiers.SessionID]time.Time
}

var _ sessioninfo.Directory = (*sessionDirectory)(nil)

// sessionDirectory returns nil if the node runs no member.
func (n *Node) sessionDirectory() sessioninfo.Directory {
	return fromMember(n, func(m *member) sessioninfo.Directory { return &sessionDirectory{m: m} })
}

// describeProcess returns the description of the application's own sessions.
func describeProcess(cfg *Config, b backend) sessioninfo.Description {
	d := sessioninfo.Description{Tag: cfg.Tag}
	if m, ok := b.(*member); ok {
		d.Client = m.cfg.Advertise
	}
	return d
}

func (d *sessionDirectory) Member() (name string, votes bool) {
	return d.m.cfg.Name, d.m.hasVote()
}

func (d *sessionDirectory) Err() error       { return d.m.strong.DivergenceErr() }
func (d *sessionDirectory) Tier() tiers.Tier { return d.m.tier }
func (d *sessionDirectory) Expired() int64   { return d.m.expiries.Expired() }

func (d *sessionDirectory) heartbeats() map[tiers.SessionID]time.Time {
	if d.registered == nil {
		d.registered = make(map[tiers.SessionID]time.Time)
		d.m.strong.EachSession(func(s strong.Session, heard time.Time) {
			d.registered[s.ID] = heard
		})
	}
	return d.registered
}

func (d *sessionDirectory) IDs() (ids []tiers.SessionID) {
	d.m.sessions.Each(func(id tiers.SessionID, _ time.Duration, _ time.Time) {
		ids = append(ids, id)
	})
	for id := range d.heartbeats() {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

func (d *sessionDirectory) Lookup(id tiers.SessionID) (sessioninfo.Session, bool) {
	return d.m.describeSession(id)
}

func (d *sessionDirectory) Heard(id tiers.SessionID) time.Time { return d.heartbeats()[id] }

func (d *sessionDirectory) Ephemerals(id tiers.SessionID) []string {
	return ephemeralsIn(d.m.table.Trees(), id)
}

// describeSession returns a session that this member hosts, or that is registered.
func (m *member) describeSession(id tiers.SessionID) (sessioninfo.Session, bool) {
	if s, hosted := m.sessions.Hosted(id); hosted {
		s.Member, s.Ending = m.cfg.Name, m.isTerminating(id)
		return s, true
	}
	registered, state := m.strong.Lookup(id)
	if state != strong.SessionLive {
		return sessioninfo.Session{}, false
	}
	host, _ := m.strong.MemberName(registered.Host)
	return sessioninfo.Session{
		Description: m.sessions.SharedClient(id), Member: host, Timeout: registered.Timeout,
		Watches: sessioninfo.UnknownWatches, Ending: registered.Terminating,
	}, true
}

// inspectSession implements sessioninfo.Inspector. It omits custom tiers, whose reads may block.
func (m *member) inspectSession(id tiers.SessionID) (sessioninfo.Session, []string) {
	s, _ := m.describeSession(id)
	builtIn := slices.DeleteFunc(slices.Clone(m.table.Trees()), func(t *routing.Tree) bool {
		return t.Name != TierStrong && t.Name != TierEventual
	})
	return s, ephemeralsIn(builtIn, id)
}

// ephemeralsIn returns the sorted paths of a session's ephemeral znodes in the given trees. It
// skips custom tiers that cannot list them.
func ephemeralsIn(trees []*routing.Tree, id tiers.SessionID) (paths []string) {
	for _, t := range trees {
		if v, err := t.Read(tiers.Query{Want: tiers.WantEphemerals, Session: id}); err == nil {
			paths = append(paths, v.Children...)
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths) // both trees have a znode while its route moves
}
