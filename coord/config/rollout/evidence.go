package rollout

import (
	"fmt"
	"math"
	"strings"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/coord/internal/stage"
)

// Instances are those of a service that were well when a stage began, by id.
type Instances struct {
	New    []string `json:"new,omitempty"`    // on hosts that have the release
	Others []string `json:"others,omitempty"` // on hosts that don't
}

const (
	// mostInstances bounds each list of Instances: more would say little more.
	mostInstances = 500
	// illAfter is how many looks must find an instance ill, since the stage began: a restart is
	// over sooner.
	illAfter = 3
)

// watch follows a service for a Steerer.
type watch struct {
	*discovery.Watcher
	ill map[string]*illness // since the stage began, by id
}

// illness is what the looks at one instance have found.
type illness struct {
	times   int
	why     string
	now     bool // the last one, too
	purpose bool // it drains, or went after that
}

// before lists the instances that are well, as a stage for has begins. tells is the share of the
// hosts that tell.
func (w *watch) before(
	hs hosts, release string, has *stage.Audience, tells float64,
) (b Instances, err error) {
	set := w.Set()
	if set.Rule() == discovery.KeptCut {
		return b, fmt.Errorf("its instances are not known now: %w", set.Err())
	}
	byAddr := hs.byAddr()
	for i := range set.All() {
		if !i.State.TakesCalls() {
			continue
		}
		name := hs.of(i, byAddr)
		host := stage.Host{Name: name}
		if h := hs[name]; h != nil {
			host.Labels = h.report.Labels
		}
		switch {
		case name != "" && has.Has(release, host):
			b.New = append(b.New, i.ID)
		case name == "" && has.Below > tells: // a host that does not tell may have it
		default:
			b.Others = append(b.Others, i.ID)
		}
	}
	b.New, b.Others = few(b.New), few(b.Others)
	return b, nil
}

// few returns mostInstances of the ids, spread over all.
func few(ids []string) []string {
	if len(ids) <= mostInstances {
		return ids
	}
	some := make([]string, mostInstances)
	for i := range some {
		some[i] = ids[i*len(ids)/mostInstances]
	}
	return some
}

// service is how one service does.
type service struct {
	path      string
	new       int      // instances on hosts with the release
	ill       []string // those of them that have become ill, with the reason
	others    int
	illOthers int
	unknown   error // why nothing is known now; nil: it is
	unsure    bool  // one on a host with the release has just become ill: it may be a restart
}

// look counts which instances have become ill since the stage began.
func (w *watch) look(path string, b Instances) service {
	set := w.Set()
	s := service{path: path, new: len(b.New), others: len(b.Others)}
	if set.Rule() == discovery.KeptCut {
		s.unknown = set.Err()
		return s
	}
	for _, id := range b.New {
		x := w.examine(set, id)
		if x.times >= illAfter {
			s.ill = append(s.ill, id+": "+x.why)
		}
		s.unsure = s.unsure || x.now && x.times < illAfter
	}
	for _, id := range b.Others {
		if w.examine(set, id).times >= illAfter {
			s.illOthers++
		}
	}
	return s
}

func (w *watch) examine(set *discovery.Set, id string) illness {
	x, i := w.ill[id], set.Get(id)
	if x == nil {
		if i != nil && i.State.TakesCalls() {
			return illness{}
		}
		x = new(illness)
		w.ill[id] = x
	}
	x.now = false
	switch {
	case i == nil && !x.purpose:
		x.times++
		x.now = true
		x.why = "it is not registered any more"
	case i == nil || i.State.TakesCalls():
	case i.State == discovery.Draining:
		x.purpose = true
	default:
		x.times++
		x.now, x.purpose = true, false
		x.why = i.State.String()
		if i.Why != "" {
			x.why += ": " + i.Why
		}
	}
	return *x
}

// tooMany tells whether more instances have become ill than chance explains, if hosts with the
// release do as the others: than two standard deviations above what is expected.
func (s *service) tooMany() bool {
	share := 0.01 // where there are no others, some come and go in any case
	if s.others > 0 {
		share = float64(s.illOthers) / float64(s.others)
	}
	expected := share * float64(s.new)
	return float64(len(s.ill)) > expected+2*math.Sqrt(expected)
}

func (s *service) String() string {
	text := fmt.Sprintf("%d of %d instances of %s on hosts that have it have become ill",
		len(s.ill), s.new, s.path)
	if s.others > 0 {
		text += fmt.Sprintf(", and %d of %d others", s.illOthers, s.others)
	}
	if len(s.ill) > 0 {
		text += ": " + strings.Join(s.ill[:min(3, len(s.ill))], "; ")
	}
	return text
}
