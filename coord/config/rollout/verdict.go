package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/coord/internal/stage"
)

// evidence is the state of a stage at one step of the controller.
type evidence struct {
	now      time.Duration // the current course.now
	interval time.Duration // the heartbeat interval
	hosts    []*Host       // the canary hosts
	canaries []*reporter   // the processes on the canary hosts
	absent   []string      // hosts that a stage names but that have not reported
	changes  []stage.Change
	// required holds the changes that need evidence even if no canary uses them, by index.
	required map[int]bool
	metrics  []stage.Condition
	services []service
}

type verdict uint8

const (
	wait verdict = iota
	promote
	rollBack
	pauseStage
)

// bake measures the time for which a stage has had complete evidence.
type bake struct {
	start    time.Duration // when the stage started
	last     time.Duration // when judge was last called
	complete bool          // the evidence was complete at that call
	total    time.Duration // the time with complete evidence
	credited time.Duration // when total last grew
}

// judge decides whether to promote, roll back, pause or keep running a stage whose bake time is
// want. For the verdict wait, the reason names the missing evidence, if any.
func (b *bake) judge(e *evidence, want time.Duration) (v verdict, reason string) {
	if reason = e.failure(); reason != "" {
		return rollBack, reason
	}
	reason = cmp.Or(e.absenceGap(), e.serviceGap(), e.valueGap(), e.hostGap())
	if reason == "" && b.complete && b.total < want {
		b.total += e.now - b.last
		b.credited = e.now
	}
	b.last, b.complete = e.now, reason == ""
	if reason == "" && b.total >= want {
		// A heartbeat remains fresh for a while after its sender crashes, so each canary must send
		// another one after the bake time.
		i := slices.IndexFunc(e.canaries, func(p *reporter) bool {
			return p.seen <= b.credited || !e.isHealthy(p)
		})
		if i < 0 {
			return promote, ""
		}
		reason = e.canaries[i].host + " has not confirmed that it is healthy with the staged values"
	}
	age := e.now - b.start
	if age-want < max(want, lostAfter(e.interval)+freshFor(e.interval)) {
		return wait, reason
	}
	reason = cmp.Or(reason, fmt.Sprintf("the canary hosts were healthy for only %v of the "+
		"required %v",
		b.total.Round(time.Second), want))
	return pauseStage, fmt.Sprintf("the canaries have not been shown to be healthy "+
		"after %v: %s", age.Round(time.Second),
		reason)
}

func (e *evidence) isHealthy(p *reporter) bool {
	return p.Healthy && !p.unverified && e.now-p.seen <= freshFor(e.interval)
}

// failure returns the reason to roll back, or "" if there is none.
func (e *evidence) failure() string {
	for _, h := range e.hosts {
		if h.Wrong != "" {
			return h.Name + ": " + h.Wrong
		}
	}
	for i := range e.services {
		if s := &e.services[i]; s.unknown == nil && s.tooMany() {
			return s.String()
		}
	}
	for _, p := range e.canaries {
		if silence := e.now - p.seen; silence >= lostAfter(e.interval) {
			return fmt.Sprintf("%s: no heartbeat for %v: the canary has exited, restarted, frozen "+
				"or become unreachable", p.host, silence.Round(time.Second))
		}
	}
	return ""
}

// absenceGap describes a named canary that has not reported, or returns "".
func (e *evidence) absenceGap() string {
	if len(e.absent) == 0 {
		return ""
	}
	return fmt.Sprintf("canary %s does not report that it uses one of the values: start its "+
		"application, or roll back and correct the stage", e.absent[0])
}

// valueGap describes a value without a healthy canary, or returns "".
func (e *evidence) valueGap() string {
	consumer, healthy := make(map[int]string), make(map[int]bool)
	for _, p := range e.canaries {
		for _, i := range p.Uses {
			consumer[i], healthy[i] = p.host, healthy[i] || e.isHealthy(p)
		}
	}
	// Deletions come first, because one makes the whole Group of its consumer unhealthy.
	for i, c := range e.changes {
		if c.Deleted && consumer[i] != "" && !healthy[i] {
			return fmt.Sprintf("%s still uses %s and has not tested its deletion: roll back, then "+
				"remove the consumers or delete it without stages", consumer[i], c.Path)
		}
	}
	// A canary built with 0.2.0 does not report which values it uses. The operator must confirm
	// such a stage; see Steerer.judge.
	legacy := slices.ContainsFunc(e.hosts, func(h *Host) bool { return h.legacy && h.New })
	for i, c := range e.changes {
		switch {
		case healthy[i]:
		case consumer[i] != "":
			return fmt.Sprintf("%s does not report that it is healthy with the staged "+
				"value of %s", consumer[i], c.Path)
		case e.required[i] && !legacy:
			return fmt.Sprintf("no canary uses %s: include a host that uses it, or release it "+
				"without stages", c.Path)
		}
	}
	return ""
}

// hostGap returns "" if at least half of the hosts are healthy and report each metric, and a
// description of the shortfall otherwise.
func (e *evidence) hostGap() string {
	healthy := make(map[string][]string) // the metrics of each healthy host
	for _, h := range e.hosts {
		if h.legacy && h.New {
			healthy[h.Name] = slices.Clone(h.metrics)
		}
	}
	for _, p := range e.canaries {
		if e.isHealthy(p) {
			healthy[p.host] = append(healthy[p.host], p.Metrics...)
		}
	}
	tooFew := func(n int) bool { return n == 0 || 2*n < len(e.hosts) }
	if tooFew(len(healthy)) {
		return fmt.Sprintf("%d of %d hosts report that they are healthy with the release",
			len(healthy), len(e.hosts))
	}
	for _, c := range e.metrics {
		n := 0
		for _, metrics := range healthy {
			if slices.Contains(metrics, c.Metric) {
				n++
			}
		}
		if tooFew(n) {
			return fmt.Sprintf("%d of %d hosts with the release report %s: register the metric "+
				"with config.WithMetric", n, len(e.hosts), c.Metric)
		}
	}
	return ""
}

// serviceGap describes a watched service whose state is inconclusive, or returns "".
func (e *evidence) serviceGap() string {
	for i := range e.services {
		switch s := &e.services[i]; {
		case s.unknown != nil:
			return fmt.Sprintf("the health of %s is unknown: %v", s.path, s.unknown)
		case s.new == 0:
			return "no instance of " + s.path + " was healthy on a canary when the stage began"
		case len(s.ill) == s.new:
			return s.String()
		case s.unsure:
			return "instances of " + s.path + " are flapping on hosts with the release"
		}
	}
	return ""
}
