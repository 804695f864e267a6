package coord

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/internal/membership"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// Status is a snapshot of a node's state, for status pages and metrics.
type Status struct {
	Member  string `json:"member"`
	Role    Role   `json:"role"`
	Address string `json:"address"` // the address advertised to other members
	Ready   bool   `json:"ready"`
	Reason  string `json:"reason,omitempty"` // why the node is not ready, if Ready is false
	// ReadOnly is true if the member has lost its quorum, lags or is quarantined; see
	// Node.ReadOnly.
	ReadOnly bool `json:"read_only"`
	// Lagging is true from when the member falls more than five seconds behind a quorum that it can
	// reach until it has caught up.
	Lagging bool `json:"lagging"`
	// Overloaded is true while subtree reads or handshakes have been waiting for this member's
	// processors for more than a second, or a connection exceeds its limit of subtree reads. It does
	// not affect Ready.
	Overloaded bool `json:"overloaded,omitempty"`
	// Disk describes a problem with the member's disk. It is empty if the disk is healthy.
	Disk string `json:"disk,omitempty"`
	// Slow names this member's slow disk or link. On the leader, it also names those of the
	// followers, and the followers that lag.
	Slow []string `json:"slow,omitempty"`
	// LeaderRoundTrip is the longest round trip to the leader in the last 30 seconds.
	LeaderRoundTrip time.Duration `json:"leader_round_trip_ns"`
	// RoundTrips holds the shortest round trip of about the last 10 seconds to each reachable
	// member, by name. A non-voter measures only the voters. QuorumRoundTrip is the resulting round
	// trip to the nearest quorum, or 0 if this member reaches none or is the only voter.
	RoundTrips      map[string]time.Duration `json:"round_trips_ns,omitempty"`
	QuorumRoundTrip time.Duration            `json:"quorum_round_trip_ns,omitempty"`
	// Checksum reports whether this member's replica matches those of the other members. It is nil
	// on an agent.
	Checksum *strong.ChecksumStatus `json:"checksum,omitempty"`
	// Notices lists problems of this member that need an operator, such as a Join address that
	// belongs to another cluster, or a shortage of session IDs.
	Notices []string `json:"notices,omitempty"`
	// Unfinished describes the procedures that have begun but are not complete: a restore, a route
	// change, the removal or demotion of a member, and a failed reload of the files of Config.TLS.
	// Role Agent reports only the last. The text is for operators, and may change.
	Unfinished []string `json:"unfinished,omitempty"`
	// UDPBlocked names the members that respond over TCP, but whose UDP packets do not arrive.
	UDPBlocked []string `json:"udp_blocked,omitempty"`
	// StopDelay is the reason why a planned stop of this member is waiting, if there is one.
	StopDelay string `json:"stop_delay,omitempty"`
	// Demoted names the members that have no vote until they run and have caught up, usually
	// because of a planned stop, or because an even number of voters included one that was down.
	Demoted []string `json:"demoted,omitempty"`
	// EvenVoters is true if the cluster has stored an even Config.BootstrapExpect, so that no
	// leader suspends the vote of a voter that is down.
	EvenVoters bool `json:"even_voters"`
	// Migration is "reversible" while a migration from ZooKeeper can be rolled back, "finalizing"
	// while sessions receive new passwords, and otherwise empty. ZooKeeper's session passwords,
	// which are guessable, are accepted unless it is empty.
	Migration string `json:"migration,omitempty"`
	// CertificateExpiry and CAExpiry are when the loaded certificates of Config.TLS expire. They
	// are zero without TLS.
	CertificateExpiry time.Time `json:"certificate_expiry,omitzero"`
	CAExpiry          time.Time `json:"ca_expiry,omitzero"`

	RaftState     string `json:"raft_state"`     // leader, follower, candidate or shutdown
	Leader        string `json:"leader"`         // the leader's name, or empty if unknown
	LeaderAddress string `json:"leader_address"` // the leader's peer address
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"` // last log index applied by this member
	Zxid          int64  `json:"zxid"`          // last transaction ID applied by this member
	// Staleness is an upper bound on the age of the data that readonly routes return on this
	// member. StalenessKnown is false until the member has caught up for the first time.
	Staleness      time.Duration `json:"staleness_ns"`
	StalenessKnown bool          `json:"staleness_known"`

	Upgrade  Upgrade        `json:"upgrade"`
	Members  []Member       `json:"members"`
	Routes   []Route        `json:"routes"`
	Sessions SessionsStatus `json:"sessions"`
	// ChangeLogs describes the change logs of the routes that keep one. It is nil at an agent.
	ChangeLogs []ChangeLogStatus `json:"change_logs,omitempty"`
	// Agents is the number of agents connected to this member.
	Agents int `json:"agents"`
	// Watches is the number of watches set on this member. A recursive watch that covers several
	// tiers with separate storage is counted once for each.
	Watches int        `json:"watches"`
	Tree    TreeStatus `json:"tree"`
	// Writes counts the writes that this member has delayed or rejected because the cluster is
	// overloaded.
	Writes WritesStatus `json:"writes"`
	// Discovery counts this member's znodes in the eventual (gossip-replicated) tier, which service
	// discovery uses. Its Sessions field is always 0.
	Discovery TreeStatus `json:"discovery"`
	// Kept counts other members' ephemeral znodes on eventual routes that may belong to expired
	// sessions. This member retains them because it cannot determine that without a quorum. Kept is
	// empty while there is a quorum.
	Kept []Kept `json:"kept,omitempty"`
	// Refusals lists the writes that eventual routes have recently refused at any member, sorted by
	// directory. RefusalsTotal counts those of this member since it started.
	Refusals      []Refusal `json:"refusals,omitempty"`
	RefusalsTotal int64     `json:"refusals_total,omitempty"`
}

// ChangeLogStatus describes the change log of a route; see [Route]. Its fields are:
//
//   - Prefix string identifies the route.
//   - Bytes int64 is the log's current size.
//   - Capacity int64 is Route.Changes, or less if the memory budget limits the logs.
type ChangeLogStatus = strong.ChangeLogStats

// Kept counts the ephemeral znodes that are retained for a member that is down or unreachable.
// Their sessions would have expired by now, unless the clients failed over to another member. Its
// fields are:
//
//   - Member string names that member.
//   - Znodes int is the number of znodes.
//   - Since time.Time is the time of the last contact with that member or, if there was none, the
//     time when this member started.
type Kept = eventual.Kept

// Member describes a cluster member from another member's point of view. Its fields are:
//
//   - Name, Address string identify the member.
//   - Client string is its ZooKeeper client address. It is empty if the member has none, or if
//     gossip has not reported it yet.
//   - Role string is its role in the Raft configuration, or empty if it is not in it.
//   - State string is its gossip state: alive, suspect, dead or left. It is empty if gossip has not
//     reported the member yet.
//   - Version string is its Strata version, or empty if unknown.
//   - Newest int is the highest feature level that its binary supports; see [Upgrade].
//   - TLS string is "required", or "optional" if the member also accepts peers without
//     certificates. It is empty if it has no certificate, or if gossip has not reported it yet.
type Member = membership.Member

// SessionsStatus counts the sessions that this member hosts, including those whose clients are
// disconnected.
type SessionsStatus struct {
	Hosted int `json:"hosted"`
	// Local is the number of hosted sessions that exist only on this member and need no Raft
	// writes.
	Local  int `json:"local"`
	Opened int `json:"opened"` // hosted sessions that are registered in the replicated tree
}

// WritesStatus counts the writes that a member has queued or rejected because of backpressure.
type WritesStatus struct {
	Waiting int   `json:"waiting"`
	Refused int64 `json:"refused"` // total rejected with a *tiers.LimitedError since startup
}

// TreeStatus describes the size of a tree.
type TreeStatus struct {
	Znodes     int   `json:"znodes"`
	Ephemerals int   `json:"ephemerals"`
	Sessions   int   `json:"sessions"`
	DataBytes  int64 `json:"data_bytes"`
	// VersionBytes is the approximate memory used by previous versions of znodes, including the
	// chunks of old large values.
	VersionBytes int64 `json:"version_bytes,omitempty"`
	// Tombstones is the number of deletion records. Only the eventual tier has them.
	Tombstones int `json:"tombstones,omitempty"`
}

func (m *member) addStats(s *Stats) {
	s.Retries = m.strong.Restarts()
	s.Staleness, s.StalenessKnown = m.strong.Freshness()
	s.Watches = m.clientWatches(m.strong.Status().Watches.Watches + m.eventual.Stats().Watches)
}

func (m *member) status() Status {
	r := m.strong.Status()
	_, leaderAddr := m.strong.Leader()
	age, known := m.strong.Freshness()
	hosted, opened := m.sessions.Stats()
	gossip := m.eventual.Stats()
	notices, blocked := m.greeter.Notices.List(true), m.eventual.UDPBlocked()
	if len(blocked) > 0 {
		notices = append(notices, fmt.Sprintf("no UDP packets arrive from %s, although TCP works: allow UDP between the members' peer ports, or gossip may declare live members dead",
			strings.Join(blocked, ", ")))
	}
	if notice := m.ownJoinNotice.Load(); notice != nil {
		notices = append(notices, *notice)
	}
	if notice := m.port.NoMembersNotice(); notice != "" {
		notices = append(notices, notice)
	}
	if warning := m.sessions.IDWarning(); warning != "" {
		notices = append(notices, warning)
	}
	s := Status{
		Member: m.cfg.Name, Role: m.cfg.Role, Address: m.cfg.Advertise, Ready: true,
		ReadOnly: m.readOnly(), Lagging: r.Lagging, Disk: r.Disk, Checksum: &r.Checksum,
		Notices: notices, UDPBlocked: blocked,
		RaftState: strings.ToLower(r.State), Leader: r.Leader, LeaderAddress: leaderAddr,
		Term:        r.Term,
		CommitIndex: r.CommitIndex, AppliedIndex: r.Applied, Zxid: int64(r.Zxid), Staleness: age,
		StalenessKnown: known,
		Upgrade:        m.outlook(), Routes: m.settings().Routes, Sessions: SessionsStatus{Hosted: hosted,
			Local: hosted - opened, Opened: opened},
		Agents: m.agents.Agents(), ChangeLogs: m.strong.ChangeLogs(),
		Watches: m.clientWatches(r.Watches.Watches + gossip.Watches),
		Tree: TreeStatus{Znodes: r.Tree.Znodes, Ephemerals: r.Tree.Ephemerals,
			Sessions: r.Tree.Sessions, DataBytes: r.Tree.DataBytes,
			VersionBytes: r.Tree.VersionBytes + m.chunks.HistoryBytes()},
		Writes: WritesStatus{r.Waiting.Writes, r.Waiting.Refused},
		// The root znode is not counted.
		Discovery: TreeStatus{Znodes: gossip.Znodes - 1, Ephemerals: gossip.Ephemerals,
			DataBytes: gossip.DataBytes, Tombstones: gossip.Tombstones},
	}
	s.Slow, s.LeaderRoundTrip, s.Overloaded = r.Slow, r.RoundTrip, m.cfg.turns.Overloaded()
	s.RoundTrips, s.QuorumRoundTrip = r.RoundTrips, r.QuorumRoundTrip
	s.StopDelay, s.Demoted = m.stopGuard.Delay(), m.demoted()
	if even := m.agreement.Current().EvenVoters; even != nil {
		s.EvenVoters = *even
	}
	s.Unfinished = m.procedures(r.Restoring)
	if err := m.port.Certificates().ReloadErr(); err != nil {
		s.Unfinished = append(s.Unfinished, err.Error())
	}
	s.Refusals, s.RefusalsTotal = m.refusals.Report()
	s.Migration = string(m.agreement.Migration().Phase)
	s.CertificateExpiry, s.CAExpiry = m.port.Certificates().Expiry()
	s.Kept = slices.Clone(m.eventual.Kept())
	if err := m.readyErr(); err != nil {
		s.Ready, s.Reason = false, err.Error()
	}
	for _, x := range m.roster.Listed() {
		s.Members = append(s.Members, x.Member)
	}
	return s
}

// procedures describes the cluster's unfinished procedures. They are read from replicated state, so
// every member reports them, whichever member has started them.
func (m *member) procedures(restoring bool) (lines []string) {
	if restoring {
		lines = append(lines, "a restore of a backup is in progress: members take no snapshots, and its last step blocks new locks until the leases of the current holders have run out")
	}
	settings := m.agreement.Current()
	if text := settings.Unfinished(); text != "" {
		lines = append(lines, text)
	}
	return append(lines, m.roster.Unfinished()...)
}
