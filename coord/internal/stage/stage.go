// Package stage defines the protocol between hosts and the controller of staged releases.
//
// # Znodes
//
//	/zookeeper/strata
//	    stages            the Plan. Programs that bind values watch it
//	    staged/RELEASE
//	        PATH          the new value of that path, which is escaped. It never changes
//	    reports/RELEASE
//	        HOST          the host uses a value of the release: a Report
//	        HOST,new      it has the new values
//	        HOST,bad      it does badly with them; why
//	        HOST,back     it has had them, and has the stable ones again
//	        HOST,has.NAME it has a metric on which the release depends
//	        HOST,live.ID  the Heartbeat of one reporter on the host
//
// Heartbeats are rewritten periodically. The other reports are created once, by the first reporter
// on the host, and are the only ones that release 0.2.0 uses.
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

// PlanPath has the Plan.
const PlanPath = tiers.OwnPath + "/stages"

// Parents of what a release has.
const (
	ValuesPath  = tiers.OwnPath + "/staged"
	ReportsPath = tiers.OwnPath + "/reports"
)

// ValuePath has the new value of a path in a release.
func ValuePath(release, path string) string {
	return ValuesPath + "/" + release + "/" + url.PathEscape(path)
}

// Plan says which staged releases there are, and who has them.
type Plan struct {
	Releases []Release `json:"releases,omitempty"`
}

// Release is one staged release.
type Release struct {
	Name  string   `json:"name"`
	State State    `json:"state,omitempty"`
	Has   Audience `json:"has"`   // who has the new values
	Tells Audience `json:"tells"` // who reports
	// While are conditions on the metrics of who has the release.
	While   []Condition `json:"while,omitempty"`
	Changes []Change    `json:"changes"`

	// Release 0.2.0 drops the following fields when it rewrites the plan.

	// Heartbeat is the interval between heartbeats. If it is 0, reporters write only changes.
	Heartbeat time.Duration `json:"heartbeat_ns,omitempty"`
	// AcceptLegacy allows the current stage to finish with canaries that send no heartbeats.
	AcceptLegacy bool `json:"accept_legacy,omitempty"`
	// Private is true if a value was not world-readable when the release began.
	Private bool `json:"private,omitempty"`
}

// Change is a path with a new value.
type Change struct {
	Path    string `json:"path"`
	Deleted bool   `json:"deleted,omitempty"` // it has none any more
	Created bool   `json:"created,omitempty"` // the znode does not exist yet
}

// State says what became of a release.
type State string

const (
	Staged State = ""     // some have it
	Done   State = "done" // the znodes have its values
	Back   State = "back" // nobody is to have it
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

// Data is the plan as PlanPath has it.
func (p *Plan) Data() ([]byte, error) { return json.Marshal(p) }

// Find returns the release that changes path, and the number of that change; nil if there is none.
// One that is staged counts before those that have ended, and of these the last.
func Find(data []byte, path string) (r *Release, change int) {
	// Most plans say nothing of most paths.
	if name, err := json.Marshal(path); err != nil || !bytes.Contains(data, name) {
		return nil, 0
	}
	p, _ := ParsePlan(data) // the valid entries still apply
	return p.Find(path)
}

// Find is the function Find for a plan that was read.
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

// Get returns the release of that name; nil if there is none.
func (p *Plan) Get(name string) *Release {
	for i := range p.Releases {
		if p.Releases[i].Name == name {
			return &p.Releases[i]
		}
	}
	return nil
}

// Host is where a program runs.
type Host struct {
	Name   string
	Labels map[string]string
}

// Audience is a set of hosts. A host is in it if any of these says so.
type Audience struct {
	Hosts  []string `json:"hosts,omitempty"`
	Labels []string `json:"labels,omitempty"` // key=value
	Below  float64  `json:"below,omitempty"`  // those whose Point is less
}

// Has tells whether a host is meant.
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

// With returns the hosts of both.
func (a Audience) With(b Audience) Audience {
	union := func(a, b []string) []string {
		all := slices.Concat(a, b)
		slices.Sort(all)
		return slices.Compact(all)
	}
	return Audience{union(a.Hosts, b.Hosts), union(a.Labels, b.Labels), max(a.Below, b.Below)}
}

// Point is where a host stands among all, from 0 to less than 1: always at the same place in one
// release, and elsewhere in another, so that it is not always the same host that is first.
func Point(release, host string) float64 {
	sum := sha256.Sum256([]byte(release + "\x00" + host))
	return float64(binary.BigEndian.Uint64(sum[:])>>11) / (1 << 53)
}

// Report is what a host tells of itself.
type Report struct {
	Labels map[string]string `json:"labels,omitempty"`
	Addrs  []string          `json:"addrs,omitempty"` // without those that other hosts have too
	// Heartbeats is false for applications built with 0.2.0, which send none.
	Heartbeats bool `json:"heartbeats,omitempty"`
}

// Mark says what a report is about.
type Mark string

const (
	Uses     Mark = ""
	HasNew   Mark = "new"
	DoesBad  Mark = "bad"
	WentBack Mark = "back"

	measures = "has."
)

// Measures says that a program on the host has a metric.
func Measures(metric string) Mark { return Mark(measures + metric) }

// Metric is what Measures was given; ok is false for other marks.
func (m Mark) Metric() (name string, ok bool) { return strings.CutPrefix(string(m), measures) }

// ReportPath has a host's report.
func ReportPath(release, host string, m Mark) string {
	name := url.PathEscape(host) // it has no comma
	if m != Uses {
		name += "," + string(m)
	}
	return ReportsPath + "/" + release + "/" + name
}

// ParseReport reads the name of a report. ok is false for what is none.
func ParseReport(name string) (host string, m Mark, ok bool) {
	name, mark, _ := strings.Cut(name, ",")
	host, err := url.PathUnescape(name)
	return host, Mark(mark), err == nil && host != ""
}
