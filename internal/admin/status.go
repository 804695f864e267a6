package admin

import (
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/api/divergence"
	"github.com/strata-coord/strata/internal/clusterconf"
)

// RoleAgent is the value of Status.Role for a process that uses a cluster without being a member.
const RoleAgent = "agent"

// Status is the response of /v1/status. The names and meanings of its fields are stable, and fields
// may be added. A caller without an operator's credential receives no Refusals, no
// FailingRegistrations, and neither the sources nor the causes of the problems of Files, because
// ACLs may hide those paths.
type Status struct {
	Member  string `json:"member"`           // this member, or the member that an agent uses
	Version string `json:"version"`          // the Strata version of this process
	Role    string `json:"role"`             // voter, replica or agent
	Address string `json:"address"`          // the address at which other members reach this one
	Ready   bool   `json:"ready"`            // whether the process serves clients
	Reason  string `json:"reason,omitempty"` // why the process is not ready
	// Instance is the process's own name if it is an instance with Role Auto that has no vote. Its
	// Role is then [RoleAgent], but it forwards the requests for members to a voter.
	Instance string `json:"instance,omitempty"`
	// Hangs describes each stalled operation and, if known, what it is blocked on.
	//
	// AsOf is normally nil. If a stall prevents reading the status, the other fields are old, and
	// AsOf is when they were last read.
	Hangs []string   `json:"hangs,omitempty"`
	AsOf  *time.Time `json:"as_of,omitempty"`
	// ReadOnly is true if the member has lost its quorum or lags. Clients that accept a read-only
	// server may then read stale data, even from strongly consistent paths. It is also true on a
	// quarantined member, which serves no such reads.
	ReadOnly bool `json:"read_only"`
	// Lagging is true from when the member falls more than five seconds behind a quorum that it can
	// reach until it has caught up. It is false on agents.
	Lagging bool `json:"lagging"`
	// Slow names this member's slow disk or link. On the leader, it also names those of the
	// followers, and the followers that lag. Clients receive these lines in Warnings.
	Slow []string `json:"-"`
	// LeaderRoundTripMS is the longest round trip to the leader in the last 30 seconds.
	LeaderRoundTripMS int64 `json:"leader_round_trip_ms,omitempty"`
	// RoundTripsMS holds the shortest round trip of about the last 10 seconds to each reachable
	// member, by name. A non-voter measures only the voters. QuorumRoundTripMS is the resulting
	// round trip to the nearest quorum, or 0 if this member reaches none or is the only voter.
	RoundTripsMS      map[string]float64 `json:"round_trips_ms,omitempty"`
	QuorumRoundTripMS float64            `json:"quorum_round_trip_ms,omitempty"`
	// Disk describes the current problem with the member's disk, if any.
	Disk string `json:"disk,omitempty"`
	// Notices describe problems of this member that need an operator, such as a join address that
	// belongs to a different cluster, or a shortage of session IDs.
	Notices []string `json:"notices,omitempty"`
	// Unfinished describes the procedures that have begun but are not complete: a restore, a route
	// change, the removal or demotion of a member, and changed files that failed to reload. Agents
	// outside a fleet report only their files. The text is for operators, and may change.
	Unfinished []string `json:"unfinished,omitempty"`
	// UDPBlocked names the members that respond over TCP, but whose UDP packets do not arrive.
	UDPBlocked []string `json:"udp_blocked,omitempty"`
	// StopDelay is the reason why a planned stop of this member is waiting, if there is one.
	StopDelay string `json:"stop_delay,omitempty"`
	// Demoted names the members that have no vote until they run and have caught up, usually
	// because of a planned stop, or because an even number of voters included one that was down.
	Demoted []string `json:"demoted,omitempty"`
	// Suspended names the demoted members that are down.
	Suspended []string `json:"suspended,omitempty"`
	// EvenVoters is true if the cluster has stored an even --bootstrap-expect, so that no leader
	// suspends the vote of a voter that is down. It is false on agents.
	EvenVoters bool `json:"even_voters"`
	// Migration is "reversible" while a migration from ZooKeeper can be rolled back, "finalizing"
	// while sessions receive new passwords, and otherwise empty. ZooKeeper's session passwords,
	// which are guessable, are accepted unless it is empty.
	Migration string `json:"migration,omitempty"`
	// Checksum reports whether this member's replica matches those of the other members. It is nil
	// on agents.
	Checksum *divergence.Status `json:"checksum,omitempty"`
	// Warnings describe replicas that differ, this member's lag or overload, unavailable voters, a
	// nearly full memory budget, refused writes and expiring certificates, including those of
	// connected clients. They also repeat Unfinished and FailingRegistrations. The handler derives
	// them from the other fields.
	Warnings []string `json:"warnings,omitempty"`
	// Notes describe an unfinished migration or TLS rollout, queued writes and EventualKept. The
	// handler derives them from the other fields.
	Notes []string `json:"notes,omitempty"`
	// Quorum describes the availability of the voters. It is nil on agents and on members that are
	// not part of a cluster.
	Quorum       *Quorum       `json:"quorum,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
	// ExpiringCertificates has an element for each listener of this process with a connected client
	// whose certificate has expired or expires soon.
	ExpiringCertificates []ExpiringCertificates `json:"expiring_certificates,omitempty"`
	// Storage describes the disk that holds the data directory, as reported by Config.Disk. It is
	// nil on agents.
	Storage *Disk `json:"storage,omitempty"`
	// MemoryBudget describes how much data the member may hold. It is nil on agents.
	MemoryBudget *MemoryBudget `json:"memory_budget,omitempty"`

	RaftState     string `json:"raft_state"`     // leader, follower, candidate, shutdown
	Leader        string `json:"leader"`         // the leader's name, or empty if there is none
	LeaderAddress string `json:"leader_address"` // the leader's member-to-member address
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"` // the last log entry applied at this member
	// Zxid is the ID of the latest Raft transaction in this member's replica, in hexadecimal.
	Zxid string `json:"zxid"`
	// StalenessMS is an upper bound, in milliseconds, on the age of the data that this member
	// serves from the readonly tier. It is nil if the age is unknown.
	StalenessMS *int64 `json:"staleness_ms"`

	Upgrade *Upgrade       `json:"upgrade,omitempty"` // nil until the data directory is open
	Members []coord.Member `json:"members"`           // without their client addresses
	// ClusterAddresses lists the addresses through which an agent knows that its cluster can be
	// reached: those in its configuration, those that members have reported, and its own if it is a
	// relay. It is available even while the cluster is down.
	ClusterAddresses []string           `json:"cluster_addresses,omitempty"`
	Routes           clusterconf.Routes `json:"routes"` // the cluster's routes
	// RoutesSince is when the cluster adopted Routes. It is nil if the cluster has not committed
	// any routes yet, in which case Routes are the locally configured ones.
	RoutesSince *time.Time `json:"routes_since"`
	// ChangeLogs describes the change logs of the routes that keep one. An agent omits it.
	ChangeLogs []coord.ChangeLogStatus `json:"change_logs,omitempty"`

	Connections int `json:"connections"` // open client connections to this process
	Agents      int `json:"agents"`      // agents connected to this process
	Sessions    int `json:"sessions"`    // hosted by this member
	Watches     int `json:"watches"`     // watches set by clients of this member
	Outstanding int `json:"outstanding"` // requests awaiting a response
	// Writes counts the writes that backpressure has delayed or rejected at this member.
	Writes coord.WritesStatus `json:"writes"`
	// Throttled counts the subtree reads and handshakes that waited or were refused.
	Throttled []ThrottledWork `json:"throttled,omitempty"`

	Znodes     int   `json:"znodes"`     // znodes in the replicated tree
	Ephemerals int   `json:"ephemerals"` // ephemeral znodes in the replicated tree
	DataBytes  int64 `json:"data_bytes"` // size of the replicated tree's data
	// VersionBytes is the approximate memory used by the version history of znodes, including the
	// chunks of old large values.
	VersionBytes int64 `json:"version_bytes"`
	// These fields describe this member's replica of the gossip-replicated (eventual) paths.
	EventualZnodes     int   `json:"eventual_znodes"`
	EventualEphemerals int   `json:"eventual_ephemerals"`
	EventualDataBytes  int64 `json:"eventual_data_bytes"`
	EventualTombstones int   `json:"eventual_tombstones"`
	// EventualKept counts, per unreachable member, the ephemeral znodes that are retained because
	// no quorum can confirm that their sessions have expired. EventualEphemerals includes them.
	EventualKept []coord.Kept `json:"eventual_kept,omitempty"`
	// Refusals lists the writes that eventual routes have recently refused at any member, sorted by
	// directory. RefusalsTotal counts those of this member since it started.
	Refusals      []coord.Refusal `json:"refusals,omitempty"`
	RefusalsTotal int64           `json:"refusals_total,omitempty"`

	// Files lists the local files that file sync keeps up to date.
	Files []File `json:"files,omitempty"`
	// FailingRegistrations lists the entries of this process's services setting that fail their
	// health check or are not registered.
	FailingRegistrations []FailingRegistration `json:"failing_registrations,omitempty"`
	// FailingRegistrationsHidden is their number, for a caller that does not receive the list.
	FailingRegistrationsHidden int `json:"failing_registrations_hidden,omitempty"`

	UptimeMS int64 `json:"uptime_ms"`
}

// File is the status of a local file that file sync keeps up to date.
type File struct {
	File    string     `json:"file"`
	From    string     `json:"from"`              // the source: a znode, or "@" and a template file
	Current bool       `json:"current"`           // whether the file matches its source
	Changed *time.Time `json:"changed"`           // when this process last wrote it; nil if never
	Problem string     `json:"problem,omitempty"` // why the file may be stale
	Since   *time.Time `json:"since,omitempty"`   // when the problem began
}

// FailingRegistration is a service instance that the process should keep registered and ready.
type FailingRegistration struct {
	Service string `json:"service"` // the path of the service
	ID      string `json:"id"`
	Reason  string `json:"reason"` // the last error, which may quote the output of a health check
}

// Registrar is implemented by the binary's server.FileSync, which also runs the services setting.
type Registrar interface {
	FailingRegistrations() []FailingRegistration
}

// Traffic holds the counters of the ZooKeeper listener since startup.
type Traffic struct {
	Received uint64 // requests received
	Sent     uint64 // responses and watch events sent
	Refused  uint64 // connections rejected at a connection limit
	Dropped  uint64 // stalled connections closed at the client memory limit
}
