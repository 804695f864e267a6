package coord

import (
	"cmp"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// SessionInfo is a session as a member knows it.
type SessionInfo struct {
	ID      tiers.SessionID
	Timeout time.Duration // 0: not known here
	// Heard is when its client was last heard, as far as this member knows: of sessions hosted
	// elsewhere, that may be a moment ago. Zero: not known here.
	Heard      time.Time
	Ephemerals []string // in all tiers, sorted
	Local      bool     // it owns nothing in the replicated tree, which does not know it
	// Member is the name of the member that its client is connected to, or was last. Empty: not
	// known here.
	Member string
}

// SessionList is the sessions of the replicated tree, those that this member hosts, and those that
// own ephemerals in the eventual tier, in the order of their ids. It costs time in proportion to
// them: it is for people, not for programs.
func (n *Node) SessionList() []SessionInfo { return of(n, (*member).sessionList) }

func (m *member) sessionList() []SessionInfo {
	known := make(map[tiers.SessionID]*SessionInfo)
	at := func(id tiers.SessionID) *SessionInfo {
		if known[id] == nil {
			known[id] = &SessionInfo{ID: id, Local: true}
		}
		return known[id]
	}
	names := make(map[uint32]string)
	for _, r := range m.strong.Registered() {
		names[r.Number] = r.Name
	}
	m.strong.EachSession(func(s strong.Session, heard time.Time) {
		x := at(s.ID)
		x.Timeout, x.Heard, x.Local, x.Member = s.Timeout, heard, false, names[s.Host]
	})
	m.sessions.Each(func(id tiers.SessionID, timeout time.Duration, heard time.Time) {
		x := at(id)
		if x.Member = m.cfg.Name; x.Timeout == 0 {
			x.Timeout = timeout
		}
		if heard.After(x.Heard) {
			x.Heard = heard
		}
	})
	for _, t := range m.table.Trees() {
		for _, id := range t.Owners() {
			at(id)
		}
	}
	list := make([]SessionInfo, 0, len(known))
	for id, x := range known {
		q := tiers.Query{Want: tiers.WantEphemerals, Session: id}
		for _, t := range m.table.Trees() {
			if v, err := t.Read(q); err == nil { // a program's tier that can't tell is left out
				x.Ephemerals = append(x.Ephemerals, v.Children...)
			}
		}
		slices.Sort(x.Ephemerals)
		list = append(list, *x)
	}
	slices.SortFunc(list, func(a, b SessionInfo) int { return cmp.Compare(a.ID, b.ID) })
	return list
}

// EachDataWatch calls f with every watch at this member that sees changes of a znode's data, once
// for each watcher and path of a tree. f must be quick and not call the node: nobody can arm a
// watch meanwhile.
func (n *Node) EachDataWatch(f func(w tiers.Watcher, path string)) {
	for _, t := range of(n, func(m *member) []*routing.Tree { return m.table.Trees() }) {
		t.Tier.EachDataWatch(f)
	}
}

// WatchesOf counts the watches that w has at this member.
func (n *Node) WatchesOf(w tiers.Watcher) (count int) {
	for _, t := range of(n, func(m *member) []*routing.Tree { return m.table.Trees() }) {
		count += t.WatchesOf(w)
	}
	return count
}

// Measure sums up what was measured since the start.
type Measure = tiers.Measure

// Metrics are measures of this member's part in the replicated tree, since its start.
type Metrics struct {
	Fsync    Measure // of a batch of entries into the log, made durable
	Snapshot Measure // of the writing of a snapshot
	// What it proposed as the leader: bytes of a log entry, which carries many txns; -1 before the
	// first.
	LastProposal, MinProposal, MaxProposal int64

	LeadsSince   time.Time  // when it last began to lead; zero: never
	SnapshotZxid tiers.Zxid // of the newest snapshot of this start
	SnapshotTime time.Time  // likewise; zero: there is none
}

// Number is the number of a member in the cluster, by which ZooKeeper's configuration names it; 0
// if it is not known.
func (n *Node) Number(name string) (number int64) {
	registered := of(n, func(m *member) []strong.Registered { return m.strong.Registered() })
	for _, r := range registered {
		if r.Name == name {
			// the last one counts: a fresh directory under the old name is a new member
			number = int64(r.Number)
		}
	}
	return number
}

func (m *member) configuration() string {
	_, v, err := m.strong.Configuration()
	if err != nil {
		return "" // it can't be read by nobody: it reads memory, as super
	}
	return string(v.Data)
}

// Figures is the former name of Metrics.
//
// Deprecated: use Metrics.
type Figures = Metrics

// Figures returns what Metrics does.
//
// Deprecated: use Metrics.
func (n *Node) Figures() Figures { return n.Metrics() }

// Metrics may be called at any time before Close.
func (n *Node) Metrics() Metrics { return of(n, (*member).metrics) }

func (m *member) metrics() Metrics {
	f := m.strong.Metrics()
	return Metrics{
		Fsync: f.Fsync, Snapshot: f.Snapshot,
		LastProposal: f.LastProposal, MinProposal: f.MinProposal, MaxProposal: f.MaxProposal,
		LeadsSince: f.LeadsSince, SnapshotZxid: f.SnapshotZxid, SnapshotTime: f.SnapshotTime,
	}
}
