package outlier_test

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/discovery"
)

// alternatives are models of the rejected rules.
var alternatives = []struct {
	name  string
	keeps keepRule
}{
	{"0.8.0", func(_, _ *modelHost, _ bool) bool { return false }},
	{"no ejection", nil},
	{"at most half", func(h, _ *modelHost, most bool) bool { return most && !h.dead }},
	{"in flight", func(h, r *modelHost, most bool) bool {
		return most && !h.dead && h.inFlight <= r.inFlight
	}},
}

// keepRule reports whether the ejected host h gets a call instead of its replacement r. most is set
// if unanswered calls have ejected more than half of the instances.
type keepRule func(h, r *modelHost, most bool) bool

type modelHost struct {
	inFlight, timeouts int
	dead               bool
	responded, until   time.Time
}

// model ejects instances as release 0.8.0 does, and uses them if its rule says so.
type model struct {
	keeps keepRule // if nil, ejections have no effect
	hosts map[string]*modelHost
}

func (k keepRule) newCaller() caller { return (&model{k, make(map[string]*modelHost)}).begin }

func (m *model) host(i *discovery.Instance) *modelHost {
	if m.hosts[i.ID] == nil {
		m.hosts[i.ID] = new(modelHost)
	}
	return m.hosts[i.ID]
}

func (m *model) choose(set *discovery.Set, now time.Time) *discovery.Instance {
	ejected := func(i *discovery.Instance) bool { return now.Before(m.host(i).until) }
	first, _ := set.Pick()
	if m.keeps == nil || !ejected(first) {
		return first
	}
	replacement := first
	for n := 0; n < 16 && ejected(replacement); n++ {
		replacement, _ = set.Pick()
	}
	if ejected(replacement) {
		healthy := slices.DeleteFunc(slices.Collect(set.Ready()), ejected)
		if len(healthy) == 0 {
			return first
		}
		replacement = healthy[rand.N(len(healthy))]
	}

	silent := 0
	for i := range set.Ready() {
		if ejected(i) && !m.host(i).dead {
			silent++
		}
	}
	if m.keeps(m.host(first), m.host(replacement), 2*silent > set.Len()) {
		return first
	}
	return replacement
}

func (m *model) begin(set *discovery.Set) (*discovery.Instance, func(result)) {
	start := time.Now()
	i := m.choose(set, start)
	h := m.host(i)
	h.inFlight++
	trial := !h.until.IsZero() && !start.Before(h.until)
	if trial {
		h.until = start.Add(30 * time.Second)
	}
	return i, func(r result) {
		h.inFlight--
		if r == answered {
			*h = modelHost{inFlight: h.inFlight, responded: time.Now()}
		} else if !h.responded.After(start) && (trial || h.until.IsZero()) {
			h.timeouts++
			h.dead = r == unconnected
			h.until = time.Now().Add(time.Duration(min(h.timeouts, 3)) * 10 * time.Second)
		}
	}
}
