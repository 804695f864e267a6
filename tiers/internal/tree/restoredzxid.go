package tree

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/strata-coord/strata/tiers"
)

// The same backup can be restored repeatedly, into a running cluster or into new clusters that are
// unaware of each other. Fencing tokens are derived from zxids, so zxids must increase from one
// restore to the next and never repeat. After a restore, zxids therefore continue from a value
// derived from the wall clock, at a rate higher than any cluster can commit. A random offset
// separates restores that happen within the precision of the clocks.
//
// If the clock is not ahead of the saved state, because it is stopped or wrong, only a larger
// random offset of up to a day's worth of zxids separates two restores. Their zxids are then
// unlikely to collide, but their order is arbitrary.
const (
	zxidsPerMilli  = 1 << 12       // four million per second; exact in a float64 until 2089
	zxidTimeOrigin = 1577836800000 // 2020-01-01 in Unix milliseconds
	precisionMS    = 1000          // assumed precision of synchronized clocks
	dayMS          = 24 * 3600 * 1000
)

// zxidAt converts a time in Unix milliseconds to a zxid.
func zxidAt(ms int64) tiers.Zxid {
	return tiers.Zxid(min(max(ms-zxidTimeOrigin, 0), centuryMS) * zxidsPerMilli)
}

// restoredZxid returns the zxid at which a cluster continues after restoring a backup. Its inputs
// are the backup's last zxid and timestamp, and the last zxid of the cluster that it is restored
// into, or 0 for a new cluster. The random seed must differ for each restore.
func restoredZxid(saved, present tiers.Zxid, since, now int64, seed []byte) tiers.Zxid {
	// This is an upper bound on the zxids that the original cluster can have issued since the state
	// was saved.
	maxIssued := saved + zxidAt(max(now, since)) - zxidAt(since) + precisionMS*zxidsPerMilli
	start, within := zxidAt(now), uint64(precisionMS*zxidsPerMilli)
	if now <= since || start < maxIssued {
		start, within = max(zxidAt(since), maxIssued), dayMS*zxidsPerMilli
	}
	sum := sha256.Sum256(seed)
	return max(start, present) + 1 + tiers.Zxid(binary.BigEndian.Uint64(sum[:])%within)
}

// FirstZxidAt returns the Entry.FirstZxid of a cluster that is created at the given time in Unix
// milliseconds. It is above the zxids of the clusters that this one replaces, so resources that
// have seen their fencing tokens accept the new ones.
//
// It lags the clock by precisionMS. A restore of the cluster's first state would otherwise conclude
// that the clock is wrong, and move up to a day ahead of it.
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
