// Package stage defines the protocol between hosts and the controller of staged rollouts.
//
// # Znodes
//
//	/zookeeper/strata
//	    stages            the Plan, watched by applications that bind values
//	    staged/RELEASE
//	        PATH          the immutable new value for the escaped path
//	    reports/RELEASE
//	        HOST          a Report: the host uses a value that the release changes
//	        HOST,new      the host has applied the new values
//	        HOST,bad      the host is unhealthy with the new values; the data is the reason
//	        HOST,back     the host has reverted to the stable values
//	        HOST,has.NAME the host provides a metric that the rollout depends on
//	        HOST,live.ID  the Heartbeat of one reporter on the host
//	        HOST,left.ID  that reporter exits as planned
//
// Heartbeats are rewritten periodically. The other reports are created once, by the first reporter
// on the host.
package stage

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// PlanPath is the znode that lists the configuration releases that are being rolled out; see Plan.
const PlanPath = tiers.OwnPath + "/stages"

// RolloutsPath and ReleasesPath are the parents of the records of rollouts and of applied releases.
// A name occurs in both only if the rollout has completed.
const (
	RolloutsPath = tiers.OwnPath + "/rollouts"
	ReleasesPath = tiers.OwnPath + "/releases"
)

// ValuesPath and ReportsPath are the parent znodes of each release's staged values and host
// reports.
const (
	ValuesPath  = tiers.OwnPath + "/staged"
	ReportsPath = tiers.OwnPath + "/reports"
)

// ValuePath returns the znode that stores a release's new value for path.
func ValuePath(release, path string) string {
	return ValuesPath + "/" + release + "/" + url.PathEscape(path)
}

// Plan lists the staged releases, and the hosts that each one applies to.
type Plan struct {
	Releases []Release `json:"releases,omitempty"`
}

// Release is a set of configuration changes that is rolled out to hosts in stages.
type Release struct {
	Name  string   `json:"name"`
	State State    `json:"state,omitempty"`
	Has   Audience `json:"has"`   // the canaries, which use the new values
	Tells Audience `json:"tells"` // the hosts that write reports
	// While lists the conditions that metrics on the canary hosts must satisfy for the rollout to
	// continue.
	While   []Condition `json:"while,omitempty"`
	Changes []Change    `json:"changes"`

	// Heartbeat is the interval at which hosts report their health during the rollout. If it is 0,
	// they report only changes.
	Heartbeat time.Duration `json:"heartbeat_ns,omitempty"`
	// Private is true if any of the znodes that the release changes was not world-readable when its
	// rollout began.
	Private bool `json:"private,omitempty"`
}

// Change identifies a znode that a release creates, updates or deletes.
type Change struct {
	Path    string `json:"path"`
	Deleted bool   `json:"deleted,omitempty"` // the release deletes the znode
	Created bool   `json:"created,omitempty"` // the znode does not exist yet
}

// State is the state of a staged release.
type State string

const (
	Staged State = ""     // in progress: only the canaries use the new values
	Done   State = "done" // promoted: the new values are in the target znodes
	Back   State = "back" // rolled back: no host should use the new values
)

// ParsePlan decodes the data of PlanPath, which may be empty. If the plan is malformed, it returns
// the valid entries together with an error.
func ParsePlan(data []byte) (p Plan, err error) {
	if len(data) == 0 {
		return p, nil
	}
	var raw struct {
		Releases []json.RawMessage `json:"releases"`
	}
	if err := json.Unmarshal(data, &raw); err != nil {
		return p, fmt.Errorf("malformed plan in %s: %w", PlanPath, err)
	}
	seen := make(map[string]bool)
	for i, entry := range raw.Releases {
		var r Release
		if json.Unmarshal(entry, &r) != nil || !r.isValid() || seen[r.Name] {
			err = fmt.Errorf("malformed plan in %s: entry %d is invalid", PlanPath, i+1)
			continue
		}
		seen[r.Name] = true
		p.Releases = append(p.Releases, r)
	}
	return p, err
}

func (r *Release) isValid() bool {
	return !strings.Contains(r.Name, "/") && tiers.ValidPath(ValuesPath+"/"+r.Name) &&
		r.Heartbeat >= 0 && r.Heartbeat <= time.Hour &&
		!slices.ContainsFunc(r.While, func(c Condition) bool { return c.Metric == "" }) &&
		!slices.ContainsFunc(r.Changes, func(c Change) bool {
			return !tiers.ValidPath(c.Path) || c.Path == "/"
		})
}

// Data encodes the plan for storage at PlanPath.
func (p *Plan) Data() ([]byte, error) { return json.Marshal(p) }

// Find returns the release in the encoded plan that changes path, and the index of that change. It
// returns nil if there is none. A release in progress takes precedence; otherwise the last finished
// one is returned.
func Find(data []byte, path string) (r *Release, change int) {
	// Skip decoding if the plan does not mention the path, which is the common case.
	if name, err := json.Marshal(path); err != nil || !bytes.Contains(data, name) {
		return nil, 0
	}
	p, _ := ParsePlan(data) // the valid entries still apply
	return p.Find(path)
}

// Find is like the package-level [Find], for a decoded plan.
func (p *Plan) Find(path string) (r *Release, change int) {
	for i := range p.Releases {
		x := &p.Releases[i]
		at := slices.IndexFunc(x.Changes, func(c Change) bool { return c.Path == path })
		if at >= 0 && (r == nil || r.State != Staged) {
			r, change = x, at
		}
	}
	return r, change
}

// Get returns the release with the given name, or nil if there is none.
func (p *Plan) Get(name string) *Release {
	for i := range p.Releases {
		if p.Releases[i].Name == name {
			return &p.Releases[i]
		}
	}
	return nil
}

// Host identifies the machine on which an application runs.
type Host struct {
	Name   string
	Labels map[string]string
}

// Audience selects a set of hosts. A host is included if it matches any of the fields.
type Audience struct {
	Hosts  []string `json:"hosts,omitempty"`
	Labels []string `json:"labels,omitempty"` // labels in the form key=value
	Below  float64  `json:"below,omitempty"`  // selects the hosts whose Point is below this
}

// Has reports whether the audience includes the host h. The release name determines which hosts a
// percentage selects.
func (a *Audience) Has(release string, h Host) bool {
	if slices.Contains(a.Hosts, h.Name) || Point(release, h.Name) < a.Below {
		return true
	}
	return slices.ContainsFunc(a.Labels, func(label string) bool {
		key, value, _ := strings.Cut(label, "=")
		is, ok := h.Labels[key]
		return ok && is == value
	})
}

// With returns the union of two audiences.
func (a Audience) With(b Audience) Audience {
	union := func(a, b []string) []string {
		all := slices.Concat(a, b)
		slices.Sort(all)
		return slices.Compact(all)
	}
	return Audience{union(a.Hosts, b.Hosts), union(a.Labels, b.Labels), max(a.Below, b.Below)}
}

// Point hashes a host to a number in [0, 1), which determines when a percentage rollout reaches it.
// The number is stable within a release but differs between releases, so that the same host is not
// always the first canary.
func Point(release, host string) float64 {
	sum := sha256.Sum256([]byte(release + "\x00" + host))
	return float64(binary.BigEndian.Uint64(sum[:])>>11) / (1 << 53)
}

// Report is the description that a host publishes of itself during a rollout.
type Report struct {
	Labels map[string]string `json:"labels,omitempty"`
	Addrs  []string          `json:"addrs,omitempty"` // the host's unique IP addresses
	// Heartbeats is always set. By its absence, the state machine recognizes the reports that
	// release 0.2.0 has stored, which reserve no host name; see package control.
	Heartbeats bool `json:"heartbeats,omitempty"`
}

// Mark is the suffix of a znode name that identifies what a host reports about a rollout, such as
// that it has applied the new values.
type Mark string

const (
	Uses     Mark = ""
	HasNew   Mark = "new"
	DoesBad  Mark = "bad"
	WentBack Mark = "back"
)

// ReportPath returns the path of the znode in which a host writes the given kind of report about a
// rollout.
func ReportPath(release, host string, m Mark) string {
	name := url.PathEscape(host) // escaping removes any commas
	if m != Uses {
		name += "," + string(m)
	}
	return ReportsPath + "/" + release + "/" + name
}

// ParseReport splits the name of a host's report znode into the host and the kind of report. ok is
// false if the name is invalid.
func ParseReport(name string) (host string, m Mark, ok bool) {
	name, mark, _ := strings.Cut(name, ",")
	host, err := url.PathUnescape(name)
	return host, Mark(mark), err == nil && host != ""
}
