package admin

import "time"

// RoleAgent is the Role of a process that uses a cluster without being a member of it.
const RoleAgent = "agent"

// Status is the body of /v1/status. Names and meanings of fields are stable; fields may be added.
type Status struct {
	Member  string `json:"member"`           // its name; of an agent, that of the member it uses
	Version string `json:"version"`          // of the program
	Role    string `json:"role"`             // voter, replica or agent
	Address string `json:"address"`          // under which the other members reach it
	Ready   bool   `json:"ready"`            // clients are served
	Reason  string `json:"reason,omitempty"` // why not
	// Hangs is what does not get on in this member, each with what it waits for as far as that can
	// be seen. AsOf is when the rest was true; null: now.
	Hangs []string   `json:"hangs,omitempty"`
	AsOf  *time.Time `json:"as_of,omitempty"`
	// ReadOnly: the majority is gone; clients that asked for read-only service see the past of
	// strong routes.
	ReadOnly bool `json:"read_only"`
	// Disk is what is wrong with the member's disk; empty: nothing.
	Disk string `json:"disk,omitempty"`
	// Notices are what keeps this member from others and does not pass by itself: an address to
	// join that is another cluster's, say.
	Notices []string `json:"notices,omitempty"`
	// Warnings describe unavailable voters and certificates that expire within 30 days. The handler
	// derives them from the other fields.
	Warnings []string `json:"warnings,omitempty"`
	// Quorum is nil on agents and on members that are not part of a cluster.
	Quorum       *Quorum       `json:"quorum,omitempty"`
	Certificates []Certificate `json:"certificates,omitempty"`
	// Storage is nil on agents. The handler sets it from Config.Disk.
	Storage *Disk `json:"storage,omitempty"`

	RaftState     string `json:"raft_state"`     // leader, follower, candidate, shutdown
	Leader        string `json:"leader"`         // name; empty when there is none
	LeaderAddress string `json:"leader_address"` // member to member
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"` // by the tree of this member
	// hexadecimal, of the replicated tree at this member
	Zxid string `json:"zxid"`
	// how old a readonly answer may be now; null: not known yet
	StalenessMS *int64 `json:"staleness_ms"`

	Upgrade *Upgrade `json:"upgrade,omitempty"` // null: not known before the data directory is open
	Members []Member `json:"members"`
	Routes  []Route  `json:"routes"` // of the cluster
	// RoutesSince is since when the cluster has them; null: it has decided nothing yet, and the
	// member runs with what it was told.
	RoutesSince *time.Time `json:"routes_since"`

	Connections int `json:"connections"` // of clients, at this member
	Agents      int `json:"agents"`      // that are connected here
	Sessions    int `json:"sessions"`    // hosted by this member
	Watches     int `json:"watches"`     // armed by clients of this member
	Outstanding int `json:"outstanding"` // requests without an answer yet
	// Writes are those that this member keeps back, as the cluster has enough to write.
	Writes Writes `json:"writes"`

	Znodes     int   `json:"znodes"`     // in the replicated tree
	Ephemerals int   `json:"ephemerals"` // of them
	DataBytes  int64 `json:"data_bytes"` // of the replicated tree
	// VersionBytes is what former versions of znodes take in memory, about.
	VersionBytes int64 `json:"version_bytes"`
	// Of eventual routes, at this member:
	EventualZnodes     int   `json:"eventual_znodes"`
	EventualEphemerals int   `json:"eventual_ephemerals"`
	EventualDataBytes  int64 `json:"eventual_data_bytes"`
	// EventualKept are those of EventualEphemerals that are shown only because no majority can say
	// whether their owners live: by member that is gone, or out of reach.
	EventualKept []Kept `json:"eventual_kept,omitempty"`

	// Files are those that this process keeps equal to values of the cluster.
	Files []File `json:"files,omitempty"`

	UptimeMS int64 `json:"uptime_ms"`
}

// Writes counts writes that wait at a member.
type Writes struct {
	Waiting int   `json:"waiting"`
	Refused int64 `json:"refused"` // since the start, with the time to come again
}

// File is a file that follows a value of the cluster.
type File struct {
	File    string     `json:"file"`
	From    string     `json:"from"`              // a znode, or @ and the file of a template
	Current bool       `json:"current"`           // it is as the cluster says
	Changed *time.Time `json:"changed"`           // by this process, the last time; null: never
	Problem string     `json:"problem,omitempty"` // why it may be old
	Since   *time.Time `json:"since,omitempty"`   // when the problem began
}

// Kept counts the ephemeral znodes of a member that is gone, or out of reach.
type Kept struct {
	Member string `json:"member"`
	Znodes int    `json:"znodes"`
	// Since is when that member was last heard of; if it never was, when this one started.
	Since time.Time `json:"since"`
}

// Member is one member of the cluster as this one sees it.
type Member struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// voter or replica; empty: not in the raft configuration
	Role string `json:"role,omitempty"`
	// alive, suspect, dead or left; empty: gossip has not heard of it
	State   string `json:"state,omitempty"`
	Version string `json:"version,omitempty"` // of its program; empty: not known
	// the highest level that its program can follow; see Upgrade
	Newest int `json:"newest_level"`
	// required, or optional: it also speaks with members that have no certificates; empty: it has
	// none itself, or gossip has not heard of it
	TLS string `json:"tls,omitempty"`
}

// Route says which tier keeps a prefix.
type Route struct {
	Prefix       string `json:"prefix"`
	Tier         string `json:"tier"`
	MaxStaleness string `json:"max_staleness,omitempty"` // a readonly route's bound; empty: none
	History      int    `json:"history,omitempty"`       // former versions that a znode keeps
	HistoryAge   string `json:"history_age,omitempty"`   // for how long; empty: for ever
}

// Traffic is what the member's client listener has done since its start.
type Traffic struct {
	Received uint64 // requests
	Sent     uint64 // replies and events
	Refused  uint64 // connections beyond a limit
	Dropped  uint64 // connections that stood still while clients took all memory that they may
}
