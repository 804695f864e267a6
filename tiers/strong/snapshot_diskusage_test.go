package strong

import (
	"testing"

	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/sys/freespace"
	"github.com/strata-coord/strata/tiers/strong/internal/disk"
)

func TestEstimateUsageStartsFromLatestSnapshot(t *testing.T) {
	latest := &snapshotSize{bytes: 3000, stats: tree.Stats{DataBytes: 1000}}
	for name, x := range map[string]struct {
		stats tree.Stats
		log   replayCost
		want  diskUsage
	}{
		"unchanged": {latest.stats, replayCost{}, diskUsage{next: 3000, minNext: 1000}},
		"overwritten": {
			latest.stats, replayCost{entries: 2, bytes: 500},
			diskUsage{next: 3000, minNext: 1000, garbage: 500 + 2*disk.EntryOverhead},
		},
		"grown": {
			tree.Stats{DataBytes: 1500}, replayCost{bytes: 400}, diskUsage{next: 3500, minNext: 1500},
		},
		"shrunk": {
			tree.Stats{DataBytes: 250}, replayCost{},
			diskUsage{next: 750, minNext: 250, garbage: 2250},
		},
		"with histories": {
			tree.Stats{DataBytes: 1000, PastBytes: 400}, replayCost{bytes: 500},
			diskUsage{next: 3400, minNext: 1000, garbage: 100},
		},
	} {
		if got := estimateUsage(freespace.Room{}, latest, x.stats, x.log); got != x.want {
			t.Errorf("%s: next, minNext, garbage = %d, %d, %d; want %d, %d, %d", name,
				got.next, got.minNext, got.garbage, x.want.next, x.want.minNext, x.want.garbage)
		}
	}
}

func TestDiskUsageThresholds(t *testing.T) {
	const next, reserve, garbage = 80, 40, 30
	for name, x := range map[string]struct {
		holds func(diskUsage) bool
		from  uint64 // the least free space with which it holds
	}{
		"fits": {diskUsage.fits, next + reserve/8},
		"fits without garbage": {
			func(u diskUsage) bool {
				u.garbage = 0
				return u.fits()
			}, next + reserve,
		},
		"not crowded":   {func(u diskUsage) bool { return !u.crowded() }, next + reserve + garbage},
		"fits the rest": {func(u diskUsage) bool { return u.fitsRest(10) }, 2*next - 10 + reserve},
		"retains log":   {func(u diskUsage) bool { return u.retentionBudget() > 0 }, next + reserve + 1},
	} {
		u := diskUsage{next: next, minNext: next, garbage: garbage}
		if !x.holds(u) {
			t.Errorf("%s = false if free space is unknown, want true", name)
		}
		for free, want := range map[uint64]bool{x.from - 1: false, x.from: true} {
			u.Room = freespace.Room{Free: free, Reserve: reserve}
			if got := x.holds(u); got != want {
				t.Errorf("%s with %d bytes free = %v, want %v", name, free, got, want)
			}
		}
	}
}

func TestBackupIsSpooledWhileItsRestStillFits(t *testing.T) {
	const next, reserve, sent = 80, 40, 30
	const needed = next - sent + next + reserve
	for name, x := range map[string]struct {
		free              uint64
		snapshotDue, want bool
	}{
		"plenty of space":      {needed + reserve/4, false, false},
		"snapshot is due":      {needed + reserve/4, true, true},
		"space is running out": {needed, false, true},
		"no space":             {needed - 1, true, false},
	} {
		s := spool{s: new(snapshotter), sent: sent}
		s.s.backup.wanted.Store(x.snapshotDue)
		u := diskUsage{Free: x.free, Reserve: reserve, next: next}
		if got := s.isDue(u); got != x.want {
			t.Errorf("%s: isDue = %v, want %v", name, got, x.want)
		}
	}
}
