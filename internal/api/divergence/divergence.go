// Package divergence defines the results of comparing the members' replicas. The strong tier
// produces them, and the admin API serves them as JSON, so their JSON fields are stable.
package divergence

import "slices"

// These are the values of Status.State.
const (
	// Unverified means that no majority of the voters has confirmed the member's checksum since
	// the member started, and that no voter is known to differ.
	Unverified = "unverified"
	// OK means that the member's checksum matched that of a majority of the voters.
	OK = "ok"
	// Conflict means that the member differs from a voter, and that no checksum has a majority.
	Conflict = "conflict"
	// Diverged means that the member differed from a majority of the voters and is quarantined.
	Diverged = "diverged"
)

// Status is the result of one member's continuous comparison of checksums. Fields may be added.
type Status struct {
	State string `json:"state"` // unverified, ok, conflict or diverged
	// Index is the log index of the comparison that determined State, or 0 if it is unverified.
	Index uint64 `json:"index"`
	// Differing lists the other members that are not quarantined, and whose checksum differed from
	// this member's at their last comparison.
	Differing []string `json:"differing,omitempty"`
	// Quarantined lists the other members that are known to be quarantined.
	Quarantined []string `json:"quarantined,omitempty"`
}

// DefaultPaths and MaxPaths are the default and the maximum length of Report.Paths.
const DefaultPaths, MaxPaths = 100, 10_000

// Report is the result of comparing all members at one log index. Fields may be added.
type Report struct {
	Index   uint64   `json:"index"`
	Members []Member `json:"members"` // sorted by name
	// Paths lists the most significant differences, in the order of Kinds and then by path.
	Paths []Path `json:"paths"`
	// TotalPaths is the number of paths that differ, including those that Paths omits.
	TotalPaths int `json:"total_paths"`
	// Other names the state besides znodes that differs: "sessions", "metadata" or both.
	Other []string `json:"other,omitempty"`
}

// Differs reports whether any two members differ, or a member is quarantined.
func (r *Report) Differs() bool {
	return r.TotalPaths > 0 || len(r.Other) > 0 ||
		slices.ContainsFunc(r.Members, func(m Member) bool { return m.Quarantined })
}

// Member is one member's result in a Report.
type Member struct {
	Name     string `json:"name"`
	Voter    bool   `json:"voter"`
	Checksum string `json:"checksum,omitempty"` // in hexadecimal; empty if Error is set
	// Majority is true if a majority of the voters have this checksum and are not quarantined.
	Majority    bool   `json:"majority"`
	Quarantined bool   `json:"quarantined,omitempty"`
	Error       string `json:"error,omitempty"` // why the member was not compared
}

// These are the values of Path.Kind.
const (
	Missing = "missing" // the znode exists on only some members
	Data    = "data"
	ACL     = "acl"
	Stat    = "stat" // only zxids, times, versions, the owner or the create mode differ
)

// Kinds returns the values of Path.Kind, the most significant first.
func Kinds() []string { return []string{Missing, Data, ACL, Stat} }

// Path is a path at which the members differ.
type Path struct {
	Path     string    `json:"path"` // truncated with "..." after 1,024 bytes
	Kind     string    `json:"kind"` // the most significant difference
	Variants []Variant `json:"variants"`
}

// Variant is the state of a path on the members that agree about it.
type Variant struct {
	Members []string `json:"members"`
	Exists  bool     `json:"exists"`
	Version int32    `json:"version"`
	Mzxid   string   `json:"mzxid,omitempty"` // in hexadecimal
	Size    int      `json:"size"`            // of the data, in bytes
}
