package rollout

import (
	"fmt"
	"math"
	"strings"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/recipe/stage"
)

// Instances lists the IDs of a service's instances that were healthy when a stage began.
type Instances struct {
	New    []string `json:"new,omitempty"`    // on canary hosts
	Others []string `json:"others,omitempty"` // on all other hosts
}

const (
	// maxInstances limits each list in Instances. A larger sample would add little statistical
	// value.
	maxInstances = 500
	// unhealthyAfter is the number of checks during a stage that an instance must fail to count as
	// unhealthy. An ordinary restart fails fewer.
	unhealthyAfter = 3
)

// watch monitors the health of one service's instances during a rollout.
type watch struct {
	*discovery.Watcher
	unhealthy map[string]*instanceFailures // failures since the stage began, by instance ID
	hosts     map[string]string            // the host of each instance seen so far, by instance ID
}

// instanceFailures records the failed checks of one service instance.
type instanceFailures struct {
	times   int
	reason  string
	now     bool // the most recent check failed
	purpose bool // the instance is draining, or deregistered after draining
}

// baseline lists the service instances that are healthy at the start of a stage, divided into those
// on canary hosts and the others. The sample argument is the fraction of hosts that send reports.
func (w *watch) baseline(
	hs hosts, release string, has *stage.Audience, sample float64,
) (b Instances, err error) {
	set := w.Set()
	if set.Rule() == discovery.KeptCut {
		return b, fmt.Errorf("cannot determine the service's instances: %w", set.Err())
	}
	byAddr := hs.byAddr()
	for i := range set.All() {
		if !i.State.TakesCalls() {
			continue
		}
		name := hs.hostOf(i, byAddr)
		host := stage.Host{Name: name}
		if h := hs[name]; h != nil {
			host.Labels = h.report.Labels
		}
		switch {
		case name != "" && has.Has(release, host):
			b.New = append(b.New, i.ID)
		case name == "" && has.Below > sample: // an unidentified host might be a canary, so skip it
		default:
			b.Others = append(b.Others, i.ID)
		}
	}
	b.New, b.Others = sampleIDs(b.New), sampleIDs(b.Others)
	return b, nil
}

// sampleIDs returns at most maxInstances IDs, evenly spaced over ids.
func sampleIDs(ids []string) []string {
	if len(ids) <= maxInstances {
		return ids
	}
	some := make([]string, maxInstances)
	for i := range some {
		some[i] = ids[i*len(ids)/maxInstances]
	}
	return some
}

// service summarizes the health of one service during a stage.
type service struct {
	path            string
	new             int      // number of baseline instances on canary hosts
	unhealthy       []string // the canary instances that became unhealthy, with reasons
	others          int
	unhealthyOthers int
	unknown         error // non-nil if the service's health cannot be determined
	unsure          bool  // a canary instance has just failed, but may only be restarting
}

// checkHealth counts the instances that have become unhealthy since the stage began.
func (w *watch) checkHealth(path string, b Instances) service {
	set := w.Set()
	s := service{path: path, new: len(b.New), others: len(b.Others)}
	if set.Rule() == discovery.KeptCut {
		s.unknown = set.Err()
		return s
	}
	for _, id := range b.New {
		x := w.examine(set, id)
		if x.times >= unhealthyAfter {
			s.unhealthy = append(s.unhealthy, id+": "+x.reason)
		}
		s.unsure = s.unsure || x.now && x.times < unhealthyAfter
	}
	for _, id := range b.Others {
		if w.examine(set, id).times >= unhealthyAfter {
			s.unhealthyOthers++
		}
	}
	return s
}

func (w *watch) examine(set *discovery.Set, id string) instanceFailures {
	x, i := w.unhealthy[id], set.Get(id)
	if x == nil {
		if i != nil && i.State.TakesCalls() {
			return instanceFailures{}
		}
		x = new(instanceFailures)
		w.unhealthy[id] = x
	}
	x.now = false
	switch {
	case i == nil && !x.purpose:
		x.times++
		x.now = true
		x.reason = "the instance is no longer registered"
	case i == nil:
	case i.State.TakesCalls():
		x.purpose = false
	case i.State == discovery.Draining:
		x.purpose = true
	default:
		x.times++
		x.now, x.purpose = true, false
		x.reason = i.State.String()
		if i.Why != "" {
			x.reason += ": " + i.Why
		}
	}
	return *x
}

// tooMany reports whether significantly more canary instances have failed than the other hosts'
// failure rate predicts, meaning more than two standard deviations above the expected number.
func (s *service) tooMany() bool {
	share := 0.01 // assumed failure rate if there is no control group
	if s.others > 0 {
		share = float64(s.unhealthyOthers) / float64(s.others)
	}
	expected := share * float64(s.new)
	return float64(len(s.unhealthy)) > expected+2*math.Sqrt(expected)
}

func (s *service) String() string {
	text := fmt.Sprintf("%d of %d canary instances of %s became unhealthy",
		len(s.unhealthy), s.new, s.path)
	if s.others > 0 {
		text += fmt.Sprintf(", compared with %d of %d other instances", s.unhealthyOthers, s.others)
	}
	if len(s.unhealthy) > 0 {
		text += ": " + strings.Join(s.unhealthy[:min(3, len(s.unhealthy))], "; ")
	}
	return text
}
