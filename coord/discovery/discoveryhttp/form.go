package discoveryhttp

import (
	"context"
	"iter"
	"maps"
	"strings"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// Service is what is told of a service: all of it, or what has changed.
type Service struct {
	Name string `json:"service"`
	// Index is a hash of the content, below 2⁵³. Members and agents with the same view agree on it.
	// Compare it only for equality.
	Index uint64 `json:"index"`
	// Rule says what the service consists of: live, kept-lost or kept-cut. See discovery.Rule.
	Rule      string    `json:"rule"`
	RuleSince time.Time `json:"rule_since,omitzero"`
	RuleWhy   string    `json:"rule_why,omitempty"`

	// Instances are all that there are, sorted by id. Nil: Changed and Removed say what has
	// changed.
	Instances []Instance `json:"instances,omitzero"`
	Changed   []Instance `json:"changed,omitempty"` // also those that are new
	Removed   []string   `json:"removed,omitempty"` // their ids
}

// Instance is one place where a service is offered. See discovery.Instance.
type Instance struct {
	ID      string          `json:"id"`
	Address string          `json:"address"` // host:port
	State   discovery.State `json:"state"`
	// Ready reports whether callers should send requests to the instance.
	Ready    bool              `json:"ready"`
	Since    time.Time         `json:"since,omitzero"` // when State began
	By       string            `json:"by,omitempty"`   // who says so; empty: the instance's program
	Why      string            `json:"why,omitempty"`
	Ports    map[string]int    `json:"ports,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
	Weight   float64           `json:"weight"`
	Zone     string            `json:"zone,omitempty"`
	Version  string            `json:"version,omitempty"`
	Load     float64           `json:"load,omitempty"`
	TTL      string            `json:"ttl,omitempty"` // to renew it within, like 30s
	// Retained reports whether only mass-loss protection keeps the instance in the service.
	Retained bool `json:"retained,omitempty"`
}

var ruleNames = map[discovery.Rule]string{discovery.Live: "live", discovery.KeptLost: "kept-lost",
	discovery.KeptCut: "kept-cut"}

// Tell returns a service as a whole.
func Tell(name string, s *discovery.Set) *Service {
	t := headOf(name, s)
	t.Index = indexOf(s)
	t.Instances = make([]Instance, 0, s.Len())
	for i := range s.All() {
		t.Instances = append(t.Instances, instanceOf(i))
	}
	return t
}

// Follow yields a service as a whole, and then what changes: as [discovery.Watcher.Changes], until
// ctx ends or w is closed. It comes as a whole again when the rule has changed, as that decides who
// is ready.
func Follow(ctx context.Context, name string, w *discovery.Watcher) iter.Seq[*Service] {
	return func(yield func(*Service) bool) {
		var last *Service
		var lastSet *discovery.Set
		for c := range w.Changes(ctx) {
			t := headOf(name, c.Set)
			switch {
			case last == nil || last.Rule != t.Rule || !last.RuleSince.Equal(t.RuleSince):
				t = Tell(name, c.Set)
			case len(c.Added)+len(c.Updated)+len(c.Removed) == 0:
				continue
			default:
				t.tell(&c)
				t.Index = updateIndex(last.Index, lastSet, &c)
			}
			if last, lastSet = t, c.Set; !yield(t) {
				return
			}
		}
	}
}

// headOf returns what is told of a service in any case.
func headOf(name string, s *discovery.Set) *Service {
	t := &Service{Name: name, Rule: ruleNames[s.Rule()],
		RuleSince: s.Since().UTC()}
	if err := s.Err(); err != nil {
		t.RuleWhy = err.Error()
	}
	return t
}

// tell adds what has changed.
func (t *Service) tell(c *discovery.Change) {
	for _, some := range [][]*discovery.Instance{c.Added, c.Updated} {
		for _, i := range some {
			t.Changed = append(t.Changed, instanceOf(i))
		}
	}
	for _, i := range c.Removed {
		t.Removed = append(t.Removed, i.ID)
	}
}

func instanceOf(i *discovery.Instance) Instance {
	t := Instance{
		ID: i.ID, Address: i.Addr, State: i.State,
		Since: i.Since.UTC().Truncate(time.Millisecond), By: i.By, Why: i.Why,
		Ports: i.Ports, Metadata: metadataOf(i), Weight: i.Weight, Zone: i.Zone,
		Version: i.Version, Load: i.Load, Ready: callable(i), Retained: i.Retained(),
	}
	if i.TTL > 0 {
		t.TTL = i.TTL.String()
	}
	return t
}

// callable reports whether an instance is ready and has an address. One that has only an ID, or
// application-defined data, is of no use to an HTTP client.
func callable(i *discovery.Instance) bool {
	return i.Ready() && strings.ContainsAny(i.Addr, ":.")
}

// Names in discovery.Instance.Meta of what has a field of its own here.
const (
	metaZone    = "zone"
	metaVersion = "version"
	metaWeight  = "weight"
)

// metadataOf is Meta without what has a field of its own.
func metadataOf(i *discovery.Instance) map[string]string {
	own := 0
	for _, name := range []string{metaZone, metaVersion, metaWeight} {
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
	m := maps.Clone(i.Meta) // it is shared
	delete(m, metaZone)
	delete(m, metaVersion)
	delete(m, metaWeight)
	return m
}
