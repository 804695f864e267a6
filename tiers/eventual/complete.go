package eventual

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
)

const (
	// discoveryTimeout is how long a starting member searches for other members before it concludes
	// that it is the only one.
	discoveryTimeout = 5 * time.Second
	// completeAfter is how long a starting member waits to sync with all reachable members. After
	// that, a sync with any one member is enough, unless records are still arriving.
	completeAfter = stallTimeout
	// syncGrace is how long after its last sync a member still counts as current. A survivor can
	// always lack the last writes of the members that have just failed.
	syncGrace = 2 * time.Second
)

// completeness tracks whether this member has finished its initial sync with the other members.
type completeness struct {
	triedAll atomic.Bool // every known address has been tried once
	// progressed is the last time at which the initial sync received part of a member's records.
	progressed    atomic.Pointer[time.Time]
	synced, alone atomic.Bool // the two ways to become complete; never reset
	startedEmpty  bool        // the member had no records at its start; immutable
}

// isNew reports whether this member has started without records, and is not complete yet.
func (c *completeness) isNew() bool { return c.startedEmpty && !c.synced.Load() && !c.alone.Load() }

// transferring reports whether records have arrived so recently that their transfer, or its retry
// after a stall, may still finish.
func (c *completeness) transferring() bool {
	last := c.progressed.Load()
	return last != nil && time.Since(*last) < 2*stallTimeout
}

// Synced reports whether this member has finished its initial sync: at some point since it started,
// it has held all records that the other members had. If some reachable members have not been
// synced after 10 seconds and send no records, a sync with any one member is enough. Once true, the
// result stays true.
//
// A member that stops before this one has synced with it may have handed its records to any other.
// Only the syncs that begin after that stop therefore count as complete.
func (t *Tier) Synced() bool {
	c := &t.complete
	if c.synced.Load() {
		return true
	}
	had, missing := t.replicator.progress(t.Members())
	overdue := t.clock.Now().Sub(t.awake) > completeAfter && !c.transferring()
	if had > 0 && (len(missing) == 0 || overdue) {
		c.synced.Store(true)
	}
	return c.synced.Load()
}

// Complete is like Synced, but also holds for a member that finds no other members, after it has
// tried all known addresses or after 5 seconds. Once true, the result stays true.
func (t *Tier) Complete() bool {
	c := &t.complete
	if c.alone.Load() || t.Synced() {
		return true
	}
	searched := c.triedAll.Load() || t.clock.Now().Sub(t.awake) > discoveryTimeout
	if searched && len(t.gossip.reachable()) == 0 && !c.transferring() {
		c.alone.Store(true)
	}
	return c.alone.Load()
}

// SyncedThrough returns the Mzxid up to which this member counts as having received the writes of
// the others. It has missed any later write that another member accepted, because it was down or
// partitioned. The result is never 0.
func (t *Tier) SyncedThrough() tiers.Zxid {
	t.view.mu.RLock()
	through := t.view.received
	t.view.mu.RUnlock()
	s := t.replicator
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.lastSync {
		wall := t.clocks.wall(time.Now()).Add(syncGrace - t.clock.Now().Sub(at))
		through = max(through, millisToClock(wall.UnixMilli()))
	}
	// A Stat can exceed the clock of its record by a few ticks, so include the whole millisecond.
	return tiers.Zxid(through | (millisToClock(1) - 1))
}

// progress returns the number of members that this member has synced with, including any that have
// since left, and the names of the live members that it must still sync with.
func (s *replicator) progress(members []Member) (had int, missing []string) {
	now := s.t.clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	var lastStop time.Time // on Tier.clock, of the members that this member has not synced with
	for _, m := range members {
		if _, synced := s.lastSync[m.Name]; synced || m.State == Alive || m.LastAlive.IsZero() {
			continue
		}
		if stop := now.Add(-time.Since(m.LastAlive)); stop.After(lastStop) {
			lastStop = stop
		}
	}
	for _, m := range members {
		began, synced := s.lastSync[m.Name]
		if m.State == Alive && m.Name != s.t.cfg.Name && (!synced || began.Before(lastStop)) {
			missing = append(missing, m.Name)
		}
	}
	return len(s.lastSync), missing
}

// prolongsInitialSync reports whether the initial sync waits for records from the named member.
// Later syncs do not count, because they can have several pages for as long as clients write.
func (t *Tier) prolongsInitialSync(name string) bool {
	if t.complete.synced.Load() {
		return false
	}
	_, missing := t.replicator.progress(t.Members())
	return slices.Contains(missing, name)
}
