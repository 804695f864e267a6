package tree

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/strata-coord/strata/tiers"
)

// The same backup can be restored repeatedly, into a running cluster or into new clusters that are
// unaware of each other. Fencing tokens are derived from zxids, so zxids must increase from one
// restore to the next and never repeat. Only the wall clock orders such restores, so a restore
// continues at the highest of these values:
//
//   - The clock, converted at over twice the rate at which any cluster can commit. A random offset
//     of up to precisionMS separates restores that happen within the precision of the clocks.
//   - The highest zxid that the saved state's cluster can have issued since the state was saved.
//   - The last zxid of the running cluster, if there is one.
//
// The next restore may start from an older backup, and then knows only the clock. The invariant is
// therefore that zxids lead the clock by about a second at most. The first value is within that
// bound, the second grows at half the clock's rate, and the third adds nothing. With clocks that
// differ by a second, a restore thus exceeds all zxids of one that ran five seconds earlier.
//
// For example, a recovery at second 0 continues at 0.9. Its repetition at second 0.2 continues at
// about 1.0, or at up to 1.2 by its own offset. A restore at second 5 continues at 5.0 or later.
//
// A clock that is behind the saved state orders nothing. A random offset of up to a day then makes
// a collision unlikely, but breaks the invariant. So do the restores of earlier releases; see
// scatteredZxid. The clock catches up with each such jump within two days.
const (
	zxidsPerMilli  = 1 << 12       // four million per second; exact in a float64 until 2089
	zxidTimeOrigin = 1577836800000 // 2020-01-01 in Unix milliseconds
	precisionMS    = 1000          // assumed precision of synchronized clocks
	dayMS          = 24 * 3600 * 1000

	// maxLead is the lead over the clock beyond which a state's zxids do not follow the clock.
	maxLead = 5 * precisionMS * zxidsPerMilli
	// minZxidGap is left above every saved state. The clock gains more than that while a restore
	// runs, so repeated restores accumulate no lead.
	minZxidGap = 1 << 15
)

// zxidAt converts a time in Unix milliseconds to a zxid.
func zxidAt(ms int64) tiers.Zxid {
	return tiers.Zxid(min(max(ms-zxidTimeOrigin, 0), centuryMS) * zxidsPerMilli)
}

// restoredZxid returns the zxid at which a cluster continues after restoring a backup. Its inputs
// are the backup's last zxid and timestamp, and the last zxid of the cluster that it is restored
// into, or 0 for a new cluster. The random seed must differ for each restore.
func restoredZxid(saved, present tiers.Zxid, since, now int64, seed []byte) tiers.Zxid {
	if since == 0 { // a state without a write has no timestamp, but may have FirstZxidAt
		since = zxidTimeOrigin + int64(saved/zxidsPerMilli)
	}
	if now <= zxidTimeOrigin || now+precisionMS < since { // the clock is wrong
		return scatteredZxid(saved, present, since, now, seed)
	}

	clock, offset := zxidAt(max(now, since)), randomZxids(seed, precisionMS)
	maxIssued := saved + (clock-zxidAt(since))/2 + minZxidGap
	if saved > zxidAt(since)+maxLead {
		// The clock's value is irrelevant to this state, so maxIssued needs its own allowance for
		// imprecise clocks, and its own offset.
		maxIssued += precisionMS*zxidsPerMilli + offset
	}
	return max(clock+offset, maxIssued, present) + 1
}

// scatteredZxid is like restoredZxid, but also considers the clock wrong if it equals the backup's
// timestamp, or if the backup's zxid is less than precisionMS behind that timestamp, as it is after
// every restore. Log entries below Level7 depend on its exact results.
func scatteredZxid(saved, present tiers.Zxid, since, now int64, seed []byte) tiers.Zxid {
	// This is an upper bound on the zxids that the original cluster can have issued since the state
	// was saved.
	maxIssued := saved + zxidAt(max(now, since)) - zxidAt(since) + precisionMS*zxidsPerMilli
	start, withinMS := zxidAt(now), uint64(precisionMS)
	if now <= since || start < maxIssued {
		start, withinMS = max(zxidAt(since), maxIssued), dayMS
	}
	return max(start, present) + 1 + randomZxids(seed, withinMS)
}

// randomZxids derives a number of zxids from seed that corresponds to less than the given time.
func randomZxids(seed []byte, withinMS uint64) tiers.Zxid {
	sum := sha256.Sum256(seed)
	return tiers.Zxid(binary.BigEndian.Uint64(sum[:]) % (withinMS * zxidsPerMilli))
}

// onlineRestoreZxid is like restoredZxid for a restore through the log. All members must compute
// the same result, so it follows the rule of the running cluster's feature level.
func (l Level) onlineRestoreZxid(
	saved, present tiers.Zxid, since, now int64, seed []byte,
) tiers.Zxid {
	switch {
	case l == FirstLevel:
		return gapSince(since, now).zxid(max(saved, present))
	case l < Level7:
		return scatteredZxid(saved, present, since, now, seed)
	}
	return restoredZxid(saved, present, since, now, seed)
}

// FirstZxidAt returns the Entry.FirstZxid of a cluster that is created at the given time in Unix
// milliseconds. It is above the zxids of the clusters that this one replaces, so resources that
// have seen their fencing tokens accept the new ones.
//
// It lags the clock by precisionMS. For the cluster's first state, scatteredZxid would otherwise
// conclude that the clock is wrong, and move up to a day ahead of it.
func FirstZxidAt(now int64) tiers.Zxid { return zxidAt(now - precisionMS) }

// StartAfter makes the zxids of a new cluster continue after z. It does nothing once the cluster
// has its secret, or below Level5.
func (t *Tree) StartAfter(z tiers.Zxid) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.level >= Level5 && t.key == nil && z > t.zxid && z <= maxZxid {
		t.zxid = z
		t.history.Reset(uint64(z))
	}
}
