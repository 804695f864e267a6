package sessionorder

import (
	"maps"
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// A member that installs a snapshot skips changes. It disconnects the clients that could notice
// that, with two exceptions, which apply until a connection has passed the snapshot:
//
//   - An exists watch can miss a znode that was created and deleted again; see withSnapshots.
//   - At an agent, one-shot watches fire in any order; see assumeUnordered.
//
// "Ordering details" in docs/reference/zookeeper-protocol.md states both.

// snapshotProbePath is a path on a strong route that no client writes.
const snapshotProbePath = "/snapshot-probe"

// snapshotProbes holds the probe of each member, by name.
type snapshotProbes map[string]*snapshotProbe

// snapshotProbe detects a member's snapshots with a persistent watch. The member removes that watch
// before any client can observe the snapshot.
type snapshotProbe struct {
	missing time.Duration // when the watch was last found to be missing
}

var _ tiers.SessionWatcher = (*snapshotProbe)(nil)

func (*snapshotProbe) Notify(tiers.Event)       {}
func (*snapshotProbe) Session() tiers.SessionID { return 0 }
func (*snapshotProbe) WatchesLost(error)        {}

// latestSnapshot returns the value of m.snapshot. It assumes a snapshot before the first message
// from a member's process. Unless the member runs in this process, any fault may have caused one.
// The caller holds r.mu.
func (r *run) latestSnapshot(m message) time.Duration {
	nodes, embedded := r.deployment.(Embedded)
	if !embedded {
		if r.faultBegan == 0 {
			return 0
		}
		return m.at
	}
	tier := nodes.MemberTier(m.source.Member)
	if tier == nil {
		return 0
	}
	p := r.probes[m.source.Member]
	if p == nil {
		p = new(snapshotProbe)
		r.probes[m.source.Member] = p
	}
	if !tier.HasWatch(p, snapshotProbePath, tiers.ScopePersistent) {
		p.missing = m.at
		_ = tier.AddWatch(snapshotProbePath, tiers.ScopePersistent, p) // the next message retries
	}
	return p.missing
}

// removeProbes removes the watches that latestSnapshot has set.
func (r *run) removeProbes() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for member, p := range r.probes {
		r.deployment.(Embedded).MemberTier(member).Unwatch(p, "", tiers.ScopeAny)
	}
}

// snapshotLimit returns the last position that a snapshot before the current message can have had,
// or -1 if there was none. Snapshots do not contain eventual routes.
func (s *sequence) snapshotLimit() int {
	at := s.messages[s.index].snapshot
	if at == 0 || s.t.eventual {
		return -1
	}
	return s.t.limit(at)
}

// withSnapshots returns the current cursors, and those up to limit to which a snapshot can have
// moved the server without a difference for any watch.
func (s *sequence) withSnapshots(limit int) []cursor {
	last := min(limit, s.snapshotLimit())
	if s.cursors[0].position >= last {
		return s.cursors
	}
	others := maps.Clone(s.watches)
	maps.DeleteFunc(others, func(w watch, _ bool) bool { return w.kind == existWatch })

	all, visited := slices.Clone(s.cursors), 0
	for _, c := range s.cursors {
		if c.unsent != 0 || c.position < visited {
			continue
		}
		for p := c.position + 1; p <= last; p++ {
			visited = p
			if slices.ContainsFunc(s.t.writes[p].events, others.covers) {
				break
			}
			if !s.existsWatchDiffers(p) {
				all = append(all, cursor{position: p})
			}
		}
	}
	return normalize(all)
}

// existsWatchDiffers reports whether the znode of any exists watch exists at the given position.
func (s *sequence) existsWatchDiffers(position int) bool {
	for w := range s.watches {
		if w.kind == existWatch && s.t.exists(w.path, position) {
			return true
		}
	}
	return false
}

// assumeUnordered is like assumeFailover, but also applies while the connection's agent may be
// delivering the events of a snapshot.
func (s *sequence) assumeUnordered(match func(watch) bool) bool {
	last := s.snapshotLimit()
	precedesSnapshot := func(c cursor) bool {
		return c.position < last || c.position == last && c.unsent != 0
	}
	if s.conn.atAgent && slices.ContainsFunc(s.cursors, precedesSnapshot) && s.suspend(match) {
		s.dropUnwatched()
		return true
	}
	return s.assumeFailover(match)
}
