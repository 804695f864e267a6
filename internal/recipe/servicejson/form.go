// Package servicejson defines the JSON forms of services, which the HTTP API and the CLI share.
package servicejson

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// Service is the JSON form of a service. It is either a complete snapshot or an incremental update.
type Service struct {
	Name string `json:"service"`
	// Meta repeats the request's selection, to which the other fields are restricted. It is empty if
	// the request had none.
	Meta map[string]string `json:"meta,omitempty"`
	// Index is a hash of the service's state, which a long poll passes back to wait for a change.
	// Members and agents with the same view agree on it. It is below 2⁵³. Compare it only for
	// equality.
	Index uint64 `json:"index"`
	// Rule is "live" if the instances are the registered ones. Otherwise they are the last known
	// ones: it is "kept-lost" if the last ready instances were lost, and "kept-cut" if the server
	// may be missing changes. See discovery.Rule.
	Rule      string    `json:"rule"`
	RuleSince time.Time `json:"rule_since,omitzero"`
	RuleWhy   string    `json:"rule_why,omitempty"`
	// Withheld distinguishes a service that fails closed from an empty one. See [Withheld].
	Withheld bool `json:"withheld,omitempty"`

	// Instances lists all instances, sorted by ID. It is nil in an incremental update, which sets
	// Changed and Removed instead.
	Instances []Instance `json:"instances,omitzero"`
	Changed   []Instance `json:"changed,omitempty"` // added and updated instances
	Removed   []string   `json:"removed,omitempty"` // IDs of removed instances
}

// Instance is the JSON form of a service instance. See discovery.Instance.
type Instance struct {
	ID      string          `json:"id"`
	Address string          `json:"address"` // host:port
	State   discovery.State `json:"state"`
	// Ready reports whether callers should send requests to the instance.
	Ready    bool              `json:"ready"`
	Since    time.Time         `json:"since,omitzero"` // when the instance entered State
	By       string            `json:"by,omitempty"`   // who set State, if not the instance
	Why      string            `json:"why,omitempty"`
	Ports    map[string]int    `json:"ports,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	Weight   float64           `json:"weight"`
	Zone     string            `json:"zone,omitempty"`
	Version  string            `json:"version,omitempty"`
	Load     float64           `json:"load,omitempty"`
	TTL      string            `json:"ttl,omitempty"` // the renewal deadline, like "30s"
	// Retained reports that the instance is no longer registered, but is used as a last resort.
	Retained bool `json:"retained,omitempty"`
}

// RuleNames has the values of Service.Rule.
var RuleNames = map[discovery.Rule]string{discovery.Live: "live", discovery.KeptLost: "kept-lost",
	discovery.KeptCut: "kept-cut"}

// Withheld reports whether s is empty because the service fails closed and its watcher may be
// missing changes. Instances may then be registered, but callers get none.
func Withheld(s *discovery.Set) bool { return s.FailClosed() && s.Rule() == discovery.KeptCut }

// Snapshot returns the JSON form of the selected instances of s.
func (v View) Snapshot(s *discovery.Set) *Service {
	t := v.header(s)
	t.Index = v.Index(s)
	selected := slices.Collect(v.Instances(s))
	t.Instances = make([]Instance, 0, len(selected))
	for _, i := range selected {
		t.Instances = append(t.Instances, InstanceOf(i))
	}
	return t
}

// Follow yields a complete snapshot of a service and then incremental updates, until ctx is done or
// w is closed. It yields a new snapshot whenever the watcher switches between live and last known
// instances (see [Service.Rule]), because that changes which instances are ready. See
// [discovery.Watcher.Changes].
func Follow(ctx context.Context, name string, w *discovery.Watcher) iter.Seq[*Service] {
	return func(yield func(*Service) bool) {
		var previous *discovery.Set
		var index uint64 // of previous
		for c := range w.Changes(ctx) {
			t := View{Service: name}.Step(previous, index, &c)
			previous = c.Set
			if t == nil {
				continue
			}
			index = t.Index
			if !yield(t) {
				return
			}
		}
	}
}

// Step returns the snapshot or update that reports c to a client that has the set previous, with
// the given index. The result is nil if the view has not changed. previous is nil for a new client.
func (v View) Step(previous *discovery.Set, index uint64, c *discovery.Change) *Service {
	if previous == nil {
		return v.Snapshot(c.Set)
	}
	t := v.header(c.Set)
	last := v.header(previous)
	if last.Rule != t.Rule || !last.RuleSince.Equal(t.RuleSince) || last.Withheld != t.Withheld {
		return v.Snapshot(c.Set)
	}
	selected := v.filter(previous, c)
	if len(selected.Added)+len(selected.Updated)+len(selected.Removed) == 0 {
		return nil
	}
	t.addChanges(selected)
	t.Index = updateIndex(index, previous, selected)
	return t
}

// header returns a Service with the fields that snapshots and updates have in common.
func (v View) header(s *discovery.Set) *Service {
	rule := v.rule(s)
	t := &Service{Name: v.Service, Meta: v.Selection, Rule: RuleNames[rule], Withheld: Withheld(s)}
	if rule != discovery.Live {
		t.RuleSince, t.RuleWhy = s.Since().UTC(), s.Err().Error()
	}
	return t
}

// addChanges fills in the added, updated and removed instances of an incremental update.
func (t *Service) addChanges(c *discovery.Change) {
	for _, some := range [][]*discovery.Instance{c.Added, c.Updated} {
		for _, i := range some {
			t.Changed = append(t.Changed, InstanceOf(i))
		}
	}
	for _, i := range c.Removed {
		t.Removed = append(t.Removed, i.ID)
	}
}

// InstanceOf returns the JSON form of i.
func InstanceOf(i *discovery.Instance) Instance {
	t := Instance{
		ID: i.ID, Address: i.Addr, State: i.State,
		Since: i.Since.UTC().Truncate(time.Millisecond), By: i.By, Why: i.Why,
		Ports: i.Ports, Metadata: MetadataOf(i), Weight: i.Weight, Zone: i.Zone,
		Version: i.Version, Load: i.Load, Ready: Callable(i), Retained: i.Retained(),
	}
	if i.TTL > 0 {
		t.TTL = i.TTL.String()
	}
	return t
}

// Callable reports whether an instance is ready and has an address. One that has only an ID, or
// application-defined data, is of no use to an HTTP client.
func Callable(i *discovery.Instance) bool {
	return i.Ready() && strings.ContainsAny(i.Addr, ":.")
}

// These keys of discovery.Instance.Meta have their own fields in the JSON form.
const (
	MetaZone    = "zone"
	MetaVersion = "version"
	MetaWeight  = "weight"
)

// MetadataOf returns the instance's Meta without the keys that have their own JSON fields.
func MetadataOf(i *discovery.Instance) map[string]string {
	own := 0
	for _, name := range []string{MetaZone, MetaVersion, MetaWeight} {
		if _, there := i.Meta[name]; there {
			own++
		}
	}
	if own == 0 || len(i.Meta) == own {
		if own > 0 {
			return nil
		}
		return i.Meta
	}
	m := maps.Clone(i.Meta) // other readers share the map
	delete(m, MetaZone)
	delete(m, MetaVersion)
	delete(m, MetaWeight)
	return m
}
