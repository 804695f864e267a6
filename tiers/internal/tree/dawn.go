package tree

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/strata-coord/strata/tiers"
)

// One backup may be restored again and again: into the running cluster, and into new ones that know
// nothing of each other. Their zxids, of which fencing tokens are made, must grow from one to the
// next, and none may be given twice. So they go on from the time of the restore, which counts zxids
// faster than any cluster does. All that came before is below it, and all that is to come above.
// Within the precision of clocks, chance keeps two restores apart.
//
// Where the clock does not tell more than the state does (it stands still, or is wrong), it is left
// to chance alone: two restores are as far apart then as a day's worth, but which has the larger
// zxids is open.
const (
	zxidsPerMilli  = 1 << 12       // four million a second: exact in a float64 up to 2089
	zxidTimeOrigin = 1577836800000 // 2020-01-01, milliseconds since the Unix epoch
	precisionMS    = 1000          // of clocks that are set by a network
	dayMS          = 24 * 3600 * 1000
)

// zxidAt is the zxid of a time, in milliseconds since the Unix epoch.
func zxidAt(ms int64) tiers.Zxid {
	return tiers.Zxid(min(max(ms-zxidTimeOrigin, 0), centuryMS) * zxidsPerMilli)
}

// dawn is where zxids go on when a saved state comes back, whose last entry was at since. present
// is the last zxid of the cluster that it comes into; 0: a new one. chance is another one for each
// restore.
func restoredZxid(saved, present tiers.Zxid, since, now int64, chance []byte) tiers.Zxid {
	// What the cluster that was saved can have given away since.
	gone := saved + zxidAt(max(now, since)) - zxidAt(since) + precisionMS*zxidsPerMilli
	start, within := zxidAt(now), uint64(precisionMS*zxidsPerMilli)
	if now <= since || start < gone {
		start, within = max(zxidAt(since), gone), dayMS*zxidsPerMilli
	}
	sum := sha256.Sum256(chance)
	return max(start, present) + 1 + tiers.Zxid(binary.BigEndian.Uint64(sum[:])%within)
}
