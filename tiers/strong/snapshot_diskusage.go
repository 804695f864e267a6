package strong

import (
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

const (
	// znodeBytes is the approximate size of a znode in a snapshot, excluding its data.
	znodeBytes = 128
	// minRetention is the retention budget in bytes for a small tree.
	minRetention = 256 << 20
)

// stateBytes estimates the size in bytes of a snapshot of the tree, without the version histories.
func stateBytes(s tree.Stats) uint64 { return uint64(s.DataBytes) + znodeBytes*uint64(s.Znodes) }

// snapshotSize is the size of a snapshot in bytes, and the statistics of its tree. The zero value
// stands for no snapshot.
type snapshotSize struct {
	bytes uint64
	stats tree.Stats
}

// predict estimates the size of a snapshot of a later tree. It starts from the known size, because
// the statistics omit names and ACLs. Growth is added to it, and shrinkage scales it.
func (s *snapshotSize) predict(later tree.Stats) uint64 {
	before := stateBytes(s.stats) + uint64(s.stats.PastBytes)
	after := stateBytes(later) + uint64(later.PastBytes)
	if after >= before {
		return s.bytes + after - before
	}
	return uint64(float64(s.bytes) * float64(after) / float64(before))
}

// diskUsage holds the estimates, in bytes, on which reclaimer bases its decisions.
type diskUsage struct {
	freespace.Room
	next uint64 // size of the next snapshot
	// minNext is a low estimate of that size, so that an error never prevents a snapshot that would
	// fit. spaceGuardWriter stops one that does not.
	minNext uint64
	garbage uint64 // how much less the member would store after the next snapshot
}

// estimateUsage returns the usage of a disk that holds the latest snapshot and the log after it.
func estimateUsage(
	room freespace.Room, latest *snapshotSize, stats tree.Stats, log replayCost,
) diskUsage {
	u := diskUsage{Room: room, next: latest.predict(stats)}
	stored := latest.bytes + log.bytes + log.entries*disk.EntryOverhead
	u.garbage = stored - min(stored, u.next)

	// Only the size of the histories in memory is known, which can be several times larger.
	stats.PastBytes = min(stats.PastBytes, latest.stats.PastBytes)
	u.minNext = min(latest.predict(stats), stateBytes(stats))
	return u
}

// crowded reports whether the log has used half of the space that neither the next snapshot nor the
// reserve needs.
func (u diskUsage) crowded() bool { return u.Reserve > 0 && u.Free < u.next+u.Reserve+u.garbage }

// worthwhile reports whether a snapshot would free enough for its cost. This limits the snapshots
// on a disk that stays crowded to eight times the bytes that were written or deleted.
func (u diskUsage) worthwhile() bool { return u.garbage >= u.next/8+u.Reserve/4 }

// needed returns the free space that a snapshot needs to start. Only a worthwhile one may use the
// reserve.
func (u diskUsage) needed() uint64 {
	if u.worthwhile() {
		return u.minNext + u.Reserve/8
	}
	return u.minNext + u.Reserve
}

// fits reports whether a snapshot can start. It is true if free space is not monitored.
func (u diskUsage) fits() bool { return u.Reserve == 0 || u.Free >= u.needed() }

func (u diskUsage) reclaimable() bool { return u.worthwhile() && u.fits() }

// fitsRest reports whether the rest of a backup, of which sent bytes are done, would leave the next
// snapshot and the reserve their space.
func (u diskUsage) fitsRest(sent uint64) bool {
	rest := u.next - min(sent, u.next)
	return u.Reserve == 0 || u.Free >= rest+u.next+u.Reserve
}

// retentionBudget returns how many bytes of log the leader may keep for followers that are catching
// up. A follower whose link is faster than the write rate needs less log than the size of its
// snapshot, so twice that size suffices. The log never takes the space of the reserve or of the
// next snapshot.
func (u diskUsage) retentionBudget() uint64 {
	budget := max(minRetention, 2*u.next)
	if u.Reserve == 0 { // free space is not monitored
		return budget
	}
	return min(budget, u.Less(u.Reserve+u.next).Free)
}
