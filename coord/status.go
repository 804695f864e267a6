package coord

import (
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers/strong"
)

// Status is a picture of a member, for people and metrics.
type Status struct {
	Member  string `json:"member"`
	Role    Role   `json:"role"`
	Address string `json:"address"` // under which the other members reach it
	Ready   bool   `json:"ready"`
	Reason  string `json:"reason,omitempty"` // why it is not ready
	// ReadOnly: see Node.ReadOnly.
	ReadOnly bool `json:"read_only"`
	// Disk is what is wrong with the member's disk; empty: nothing.
	Disk string `json:"disk,omitempty"`
	// Notices are what does not pass by itself and keeps this member from others: an address to
	// join that is another cluster's, say.
	Notices []string `json:"notices,omitempty"`
	// CertificateExpiry and CAExpiry are when the loaded certificates of Config.TLS expire. They
	// are zero without TLS.
	CertificateExpiry time.Time `json:"certificate_expiry,omitzero"`
	CAExpiry          time.Time `json:"ca_expiry,omitzero"`

	RaftState     string `json:"raft_state"`     // leader, follower, candidate, shutdown
	Leader        string `json:"leader"`         // name; empty: none is known
	LeaderAddress string `json:"leader_address"` // member to member
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"` // by the tree of this member
	Zxid          int64  `json:"zxid"`          // of the replicated tree at this member
	// Staleness is how old a readonly answer of this member may be now; StalenessKnown is false
	// until it has caught up once.
	Staleness      time.Duration `json:"staleness_ns"`
	StalenessKnown bool          `json:"staleness_known"`

	Upgrade  Upgrade        `json:"upgrade"`
	Members  []Member       `json:"members"`
	Routes   []Route        `json:"routes"`
	Sessions SessionsStatus `json:"sessions"`
	// Agents are the programs that are connected to this member by package agent.
	Agents int `json:"agents"`
	// armed at this member; one that reaches into several trees counts in each
	Watches int        `json:"watches"`
	Tree    TreeStatus `json:"tree"`
	// Writes are those that this member keeps back, as the cluster has enough to write.
	Writes WritesStatus `json:"writes"`
	// Discovery is what this member has on eventual routes; its Sessions are 0.
	Discovery TreeStatus `json:"discovery"`
	// Kept is what this member shows of others on eventual routes only because no majority can say
	// whether its owners live. Empty with a majority.
	Kept []Kept `json:"kept,omitempty"`
}

// Kept counts the ephemeral znodes of a member that is gone, or out of reach: their sessions would
// have ended by now, unless their clients had gone elsewhere.
type Kept struct {
	Member string `json:"member"`
	Znodes int    `json:"znodes"`
	// Since is when that member was last heard of; if it never was, when this one started.
	Since time.Time `json:"since"`
}

// Member is one member of the cluster as another sees it.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// Client is where its clients connect; empty: nowhere, or gossip has not heard of it.
	Client string `json:"client,omitempty"`
	Role   string `json:"role,omitempty"` // in the raft configuration; empty: not in it
	// alive, suspect, dead or left; empty: gossip has not heard of it
	State string `json:"state,omitempty"`
	// Version is that of its program, Newest the highest level that it can follow (see Upgrade).
	// An empty Version: not known.
	Version string `json:"version,omitempty"`
	Newest  int    `json:"newest_level"`
	// TLS is "required", or "optional" if it also speaks with members that have no certificates.
	// Empty: it has no certificate itself, or gossip has not heard of it.
	TLS string `json:"tls,omitempty"`
}

// SessionsStatus counts the sessions that are attached to this member or wait here for their
// client.
type SessionsStatus struct {
	Hosted int `json:"hosted"`
	// of them, those that own nothing in the replicated tree and cost it nothing
	Local  int `json:"local"`
	Opened int `json:"opened"` // of them, those that the replicated tree knows
}

// WritesStatus counts writes that wait at a member.
type WritesStatus struct {
	Waiting int   `json:"waiting"`
	Refused int64 `json:"refused"` // since the start, with a *tiers.LimitedError
}

// TreeStatus counts what a tree holds.
type TreeStatus struct {
	Znodes     int   `json:"znodes"`
	Ephemerals int   `json:"ephemerals"`
	Sessions   int   `json:"sessions"`
	DataBytes  int64 `json:"data_bytes"`
	// VersionBytes is what former versions take in memory, about.
	VersionBytes int64 `json:"version_bytes,omitempty"`
}

func (m *member) addStats(s *Stats) {
	s.Retries = strong.Restarts(m.strong)
	s.Staleness, s.StalenessKnown = m.strong.Freshness()
	s.Watches = m.strong.Status().Watches.Watches + m.eventual.Stats().Watches
}

func (m *member) status() Status {
	r := m.strong.Status()
	_, leaderAddr := m.strong.Leader()
	age, known := m.strong.Freshness()
	hosted, opened := m.sessions.Stats()
	gossip := m.eventual.Stats()
	s := Status{
		Member: m.cfg.Name, Role: m.cfg.Role, Address: m.cfg.Advertise, Ready: true,
		ReadOnly: m.readOnly(), Disk: r.Disk,
		Notices:   m.greeter.Notices.List(true),
		RaftState: strings.ToLower(r.State), Leader: r.Leader, LeaderAddress: leaderAddr,
		Term:        r.Term,
		CommitIndex: r.CommitIndex, AppliedIndex: r.Applied, Zxid: int64(r.Zxid), Staleness: age,
		StalenessKnown: known,
		Upgrade:        m.outlook(), Routes: m.settings().Routes, Sessions: SessionsStatus{Hosted: hosted,
			Local: hosted - opened, Opened: opened},
		Agents:  m.agents.Agents(),
		Watches: r.Watches.Watches + gossip.Watches,
		Tree: TreeStatus{Znodes: r.Tree.Znodes, Ephemerals: r.Tree.Ephemerals,
			Sessions: r.Tree.Sessions, DataBytes: r.Tree.DataBytes,
			VersionBytes: r.Tree.VersionBytes},
		Writes: WritesStatus{r.Waiting.Writes, r.Waiting.Refused},
		// but for the root
		Discovery: TreeStatus{Znodes: gossip.Znodes - 1, Ephemerals: gossip.Ephemerals,
			DataBytes: gossip.DataBytes},
	}
	s.CertificateExpiry, s.CAExpiry = m.port.Certificates().Expiry()
	for _, k := range m.eventual.Kept() {
		s.Kept = append(s.Kept, Kept(k))
	}
	if err := m.readyErr(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	for _, x := range m.roster.Listed() {
		s.Members = append(s.Members, Member(x.Member))
	}
	return s
}
