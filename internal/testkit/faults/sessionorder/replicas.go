package sessionorder

import (
	"maps"
	"math"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

// Source identifies the replica from which a node serves eventual routes.
//
// Members can apply eventual writes in different orders, so a group's timeline describes only the
// member that its owner writes to. All rules are checked for the messages of nodes that have used
// that member since the group was created, including nodes that had failed over to it. The rules
// that need no timeline are checked for all messages; see checkAcrossReplicas.
type Source struct {
	Member     string // empty if there is none, or if it is unknown
	Connection int64  // distinguishes the connections of an agent
	stops      int    // run.stops, because a restart resets Connection and can lose writes
}

// sourceOf returns the current source of a node. The caller holds r.mu.
func (r *run) sourceOf(node int) (s Source) {
	if nodes, ok := r.deployment.(Embedded); ok {
		s = nodes.Source(node)
	} else if node == 0 {
		s.Member = "first"
	}
	s.stops = r.stops
	return s
}

// allSources returns the current source of each node. The caller holds r.mu.
func (r *run) allSources() (all []Source) {
	for node := range r.scenario.Nodes() {
		all = append(all, r.sourceOf(node))
	}
	return all
}

// orderedUntil returns the time up to which only one member can have accepted the group's writes.
func (g *group) orderedUntil() (until time.Duration) {
	if g.sources == nil || !g.owner.atAgent {
		return math.MaxInt64
	}
	for _, m := range g.owner.received {
		if m.source.Member != "" && m.source == g.sources[g.owner.node] {
			until = m.at
		}
	}
	return until
}

// appliesTo reports whether the timeline describes the replica that has served m on c.
func (t *timeline) appliesTo(c *connection, m message) bool {
	if t.sources == nil || m.at < t.owner.dialed {
		return true
	}
	return m.at <= t.validUntil && m.source == t.sources[c.node] &&
		m.source.Member == t.sources[t.owner.node].Member
}

// checkAcrossReplicas verifies the rules that hold at every replica and across failovers: a read
// returns a value that was written, and shows no change of a watched znode before the watch fires.
// Service discovery depends on the latter.
func (k *checker) checkAcrossReplicas(g *group, session []*connection) {
	for _, c := range session {
		watched := map[watch]*request{} // the read that has set each one-shot watch
		for _, m := range c.received {
			switch r := m.request; {
			case c.left != 0 && m.at > c.left:
			case r == nil:
				delete(watched, m.event.oneShotWatch())
				if m.event.kind == nodeDeleted {
					delete(watched, watch{childWatch, m.event.path})
				}
			case r.group != g || r.writes():
			case r.op == jute.OpRemoveWatches:
				maps.DeleteFunc(watched, func(w watch, _ *request) bool { return w.path == r.watches[0].path })
			case r.evaluated():
				k.checkReplicaRead(c, r, watched)
			}
		}
	}
}

// checkReplicaRead checks the response to r, and adds its watch to watched.
func (k *checker) checkReplicaRead(c *connection, r *request, watched map[watch]*request) {
	for _, o := range r.shown {
		if o.aspect == data && !r.group.hasWritten(o, r.answered) {
			k.report(requestOrder, c, "a replica shows a value that was never written", r)
		}
		for _, kind := range []watchKind{dataWatch, existWatch, childWatch} {
			w := watch{kind, o.path}
			first := watched[w]
			if first != nil && o.contradicts(first.shown[0]) && !k.wasOffline(c.node, r) {
				k.report(watchFires, c, "a replica shows a change before its event", first, r)
				delete(watched, w)
			}
		}
	}
	added := watchSet{}
	added.update(message{request: r})
	for w := range added {
		if w.oneShot() && len(r.shown) > 0 && watched[w] == nil {
			watched[w] = r
		}
	}
}

// hasWritten reports whether the group's owner had sent the observed value by the given time.
func (g *group) hasWritten(o observation, by time.Duration) bool {
	return slices.ContainsFunc(g.owner.requests, func(r *request) bool {
		return r.group == g && r.writes() && r.sent < by && r.steps[0].path == o.path &&
			value(r.id) == o.text
	})
}

// contradicts reports whether two observations of one znode must belong to different states.
func (o observation) contradicts(p observation) bool {
	return (o.aspect == missing) != (p.aspect == missing) || o.aspect == p.aspect && o.text != p.text
}
