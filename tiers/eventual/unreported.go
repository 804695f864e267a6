package eventual

import (
	"fmt"
	"path/filepath"
	"time"
)

// This file finds the deletions that no dropped vector reports. Releases up to 0.9.0 discarded a
// tombstone after TombstoneAge without adding it to that vector. A member that has been out of
// contact for so long can have stored the deleted znode, and therefore reconciles in any case.
//
// That is unnecessary once all members report every tombstone (Config.ReportsAllTombstones). It
// continues until they have done so for TombstoneAge, and for any absence that began before they
// did. The first start of this release is no such proof: until a leader has raised the feature
// level, an operator can return to the previous one.

// reportedSinceFile holds the time at which this member first saw Config.ReportsAllTombstones hold,
// in Unix milliseconds.
const reportedSinceFile = "reported-since"

// mayHaveMissedUnreported reports whether a tombstone may have been discarded without a report
// during an absence that ends now.
func (t *Tier) mayHaveMissedUnreported(absence time.Duration) bool {
	if absence <= t.tombstoneHorizon() {
		return false
	}
	since := t.reportedSince.Load()
	reportedFor := t.clocks.wall(time.Now()).Sub(time.UnixMilli(since))
	return since == 0 || reportedFor <= max(absence, t.cfg.TombstoneAge)
}

// startedAfterLongAbsence returns the initial value of replicator.longAbsent. The absence includes
// the time for which the previous runs could not sync. It must be called after loadSyncAge.
func (t *Tier) startedAfterLongAbsence() bool {
	if t.disk == nil {
		return false
	}
	last := time.UnixMilli(t.age.last.Load())
	if !t.disk.last.IsZero() && t.disk.last.Before(last) {
		last = t.disk.last
	}
	return t.mayHaveMissedUnreported(t.clocks.first.Sub(last))
}

// outOfContact reports whether this member and p have been out of contact for so long that p may
// have discarded tombstones that this member never received, without reporting them.
func (s *replicator) outOfContact(p *peer, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if last, ok := s.lastSync[p.name]; ok {
		return s.t.mayHaveMissedUnreported(now.Sub(last))
	}
	return s.longAbsent
}

// reconciled records that this member has compared all its records with a peer's, to find deletions
// that it missed during a long absence. If the peer had been absent too, this member must still do
// so with another.
func (s *replicator) reconciled(away bool) {
	s.mu.Lock()
	s.longAbsent = s.longAbsent && away
	s.mu.Unlock()
}

// noteReporting sets Tier.reportedSince when all members have begun to report every tombstone, and
// saves it. Losing the file only prolongs the reconciliations, so it is not synced. It requires a
// Config.Dir.
func (t *Tier) noteReporting() {
	if t.reportedSince.Load() != 0 || !t.cfg.ReportsAllTombstones() {
		return
	}
	now := t.clocks.wall(time.Now()).UnixMilli()
	t.reportedSince.Store(now)
	if t.cfg.Files.CheckAll() != nil {
		return
	}
	err := overwrite(filepath.Join(t.cfg.Dir, reportedSinceFile), fmt.Appendf(nil, "%019d\n", now))
	if err != nil {
		t.log.Debug("failed to save the time since which all members report their tombstones", "err", err)
	}
}
