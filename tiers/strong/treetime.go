package strong

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

const (
	// maxClockSkew is the largest difference between two wall clocks that agree.
	maxClockSkew = time.Second
	// markInterval is the interval between calls of treeTime.mark and treeTime.correct.
	markInterval = time.Second
	// agePrecision bounds the number of marks: an age may be underestimated by one part in
	// agePrecision. A year of writes then needs about 20,000 marks.
	agePrecision = 1024
)

// treeTime protects TTLs and timestamps from wrong wall clocks.
//
// The tree's time is the highest timestamp that a leader has put in the log. A slow clock therefore
// cannot backdate znodes, but one write under a fast clock stops that time until the true time has
// caught up. From feature level 4, the leader rewinds it once a majority of the voters confirms the
// leader's clock. Existing znodes keep their timestamps.
//
// TTLs do not rely on those timestamps. Every member notes on its monotonic clock when its tree
// reaches a zxid, which gives a lower bound on the age of each change. For changes from before the
// member's start, that bound is only its uptime, and regular restarts would keep a long TTL from
// expiring. Those znodes also expire by their mtime, but only by a clock that a majority confirms.
//
// Only the reaper's goroutine uses a treeTime, except for startZxid.
type treeTime struct {
	*engine
	tree *tree.Tree
	// startZxid is the zxid at which this member first caught up, or the maximum until then.
	startZxid atomic.Uint64
	marks     zxidMarks
}

func newTreeTime(e *engine, t *tree.Tree) *treeTime {
	tt := &treeTime{engine: e, tree: t}
	tt.startZxid.Store(math.MaxUint64)
	return tt
}

// mark notes that the tree has reached its current zxid, and returns that zxid.
func (tt *treeTime) mark() tiers.Zxid {
	zxid := tt.tree.Zxid()
	tt.marks.add(zxid, time.Now())
	return zxid
}

// expired reports whether the TTL of a znode has passed at the wall-clock time now, in Unix
// milliseconds. If byWallClock is true, the result holds only if a majority confirms that clock.
func (tt *treeTime) expired(z tree.Lifetime, now int64) (expired, byWallClock bool) {
	if tt.marks.minAge(z.Mzxid, time.Now()) > z.TTL {
		return tt.tree.Level() >= tree.Level4 || z.ExpiredAt(now), false // see tree.Tree.Reap
	}
	expired = uint64(z.Mzxid) <= tt.startZxid.Load() && z.ExpiredAt(now)
	return expired, expired
}

// correct rewinds the tree's time if it is ahead of the clocks of a majority of the voters. It does
// nothing unless this member is the leader.
func (tt *treeTime) correct(ctx context.Context) {
	if tt.leaderTerm() == 0 || tt.tree.Level() < tree.Level4 {
		return
	}
	now, read := tt.cfg.Clock(), time.Now()
	ahead := time.UnixMilli(tt.tree.At()).Sub(now)
	if ahead <= 2*maxClockSkew || !tt.confirm(ctx, now, read) {
		return
	}
	if err := tt.commit(&tree.Entry{Rewind: now.Add(time.Since(read)).UnixMilli()}); err != nil {
		tt.log.Debug("failed to correct the time of the replicated tree; retrying", "err", err)
		return
	}
	tt.log.Warn("corrected the time of the replicated tree, which a leader's fast clock had advanced; existing znodes keep their timestamps", "ahead", ahead.Round(time.Second))
}

// confirm reports whether a majority of the voters agrees with a value of this member's wall clock,
// which was read at the given monotonic time. Releases up to 0.4.0 report no time, and always
// agree.
func (tt *treeTime) confirm(ctx context.Context, wall, read time.Time) bool {
	ctx, cancel := context.WithTimeout(ctx, tt.cfg.Patience)
	defer cancel()
	others, _ := tt.voters()
	agrees := make(chan bool, len(others))
	for _, name := range others {
		tt.work.Go(func() {
			s, err := tt.statusOf(ctx, name)
			earliest, latest := wall.Add(-maxClockSkew), wall.Add(time.Since(read)+maxClockSkew)
			agrees <- err == nil &&
				(s.clock == 0 || earliest.UnixMilli() <= s.clock && s.clock <= latest.UnixMilli())
		})
	}
	missing := (len(others) + 1) / 2
	for i := 0; i < len(others) && missing > 0; i++ {
		missing -= boolInt(<-agrees)
	}
	return missing == 0
}

// zxidMarks records when a tree reached some of its zxids. The zero value is ready to use.
type zxidMarks struct {
	marks  []zxidMark // in ascending order
	thinAt int        // the length at which marks is thinned next
}

type zxidMark struct {
	zxid tiers.Zxid
	at   time.Time
}

func (m *zxidMarks) add(zxid tiers.Zxid, now time.Time) {
	if n := len(m.marks); n > 0 && m.marks[n-1].zxid >= zxid {
		return
	}
	m.marks = append(m.marks, zxidMark{zxid, now})
	if len(m.marks) < m.thinAt {
		return
	}
	kept := m.marks[:1]
	for _, x := range m.marks[1:] {
		if n := len(kept); n > 1 && x.at.Sub(kept[n-2].at) < now.Sub(x.at)/agePrecision {
			kept = kept[:n-1]
		}
		kept = append(kept, x)
	}
	m.marks, m.thinAt = kept, len(kept)+agePrecision
}

// minAge returns a lower bound on the time since the commit with the given zxid.
func (m *zxidMarks) minAge(zxid tiers.Zxid, now time.Time) time.Duration {
	i, _ := slices.BinarySearchFunc(m.marks, zxid, func(x zxidMark, z tiers.Zxid) int {
		return cmp.Compare(x.zxid, z)
	})
	if i == len(m.marks) {
		return 0
	}
	return now.Sub(m.marks[i].at)
}
