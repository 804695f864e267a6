package tree

import (
	"math"
	"time"

	"github.com/strata-coord/strata/internal/store/duequeue"
	"github.com/strata-coord/strata/tiers"
)

// Class selects one of the tree's two queues of candidates for automatic deletion.
type Class int

const (
	// Expiring holds the TTL znodes that have no children.
	Expiring Class = iota
	// Unused holds the implicit parents that have no children, and the containers that have lost
	// their last child.
	Unused
	classes // number of classes
)

// candidates holds the znodes that only have to wait for their automatic deletion, in one queue per
// Class.
//
// The tree has no clock, so it does not know when a candidate is due. It marks a candidate as
// unscheduled whenever the znode is added or changed. The member's reaper then supplies the time
// through Tree.Schedule, on a scale of its own. These times differ between members, and are neither
// stored nor used when an entry is applied.
//
// The apply goroutine changes the queues with Tree.mu locked. The reaper changes them with Tree.mu
// locked for reading, so it must not call Schedule, Reschedule, Due and Postpone concurrently.
type candidates [classes]duequeue.Queue

// unscheduled is the time of a candidate that has none yet. It precedes all others.
const unscheduled = math.MinInt64

// Candidate describes a znode that is waiting for its automatic deletion.
type Candidate struct {
	Reaping
	// Lifetime starts at the last change to the data of a TTL znode. In the class Unused, its Mzxid
	// is that of the last change to the child list, and its TTL is 0.
	Lifetime
	// HoldsGrant is set for a directory that must be kept for its ACL; see [access.HoldsGrant]. The
	// leader must not propose its deletion, because Reap keeps it only from Level5.
	HoldsGrant bool
}

// class returns the class in which p can be a candidate. ok is false if there is none, or p is nil.
func (p packed) class() (c Class, ok bool) {
	switch {
	case p == nil:
		return 0, false
	case p.kind() == expiring:
		return Expiring, true
	}
	return Unused, p.kind() == container || p.implicit()
}

// trackCandidate updates the queues after the znode at path has changed. A nil state means that the
// znode does not exist.
func (c *content) trackCandidate(path string, old, now packed) {
	class, is := now.class()
	if is {
		var z state
		c.unpack(path, c.znodes.complete(path, now), &z)
		is = z.due(func(Lifetime) bool { return true })
	}
	if previous, was := old.class(); was && (!is || previous != class) {
		c.candidates[previous].Remove(path)
	}
	if is {
		c.candidates[class].Set(path, duequeue.Key{At: unscheduled})
	}
}

// trackParent updates the queues after the znode at path has become the only child of its parent,
// or was deleted as the last one.
func (c *content) trackParent(path string) {
	parent := tiers.ParentPath(path)
	// The queue retains the table's string, which does not keep the child's path alive.
	if at := c.znodes.packed.locate(parent, hint{}); at.entry != nil {
		c.trackCandidate(at.key, at.value, at.value)
	}
}

// candidate describes the znode z at path.
func (c *content) candidate(path string, z *state) Candidate {
	x := Candidate{Reaping{path, z.czxid}, Lifetime{Mzxid: z.pzxid}, c.holdsGrant(path, z)}
	if z.kind == expiring {
		x.Lifetime = Lifetime{z.mzxid, z.mtime, z.ttl}
	}
	return x
}

// Candidates returns the number of candidates in a class.
func (t *Tree) Candidates(class Class) int {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.candidates[class].Len()
}

// scheduleLimit is the number of candidates that one call to Schedule handles, which blocks writes
// for about a millisecond.
const scheduleLimit = 1024

// Schedule calls dueAt for some of the unscheduled candidates of a class, and records the results.
// It reports whether more may remain. The callback must not lock the tree.
func (t *Tree) Schedule(class Class, dueAt func(Lifetime) time.Duration) (more bool) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	q := &t.candidates[class]
	for range scheduleLimit {
		path, ok := q.First(unscheduled)
		if !ok {
			return false
		}
		l := t.candidate(path, t.znode(path)).Lifetime
		q.Set(path, duequeue.Key{At: max(int64(dueAt(l)), unscheduled+1), Order: int64(l.Mzxid)})
	}
	return true
}

// Reschedule marks all candidates of a class as unscheduled.
func (t *Tree) Reschedule(class Class) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	t.candidates[class].SetAll(duequeue.Key{At: unscheduled})
}

// Due returns at most limit candidates that are scheduled at or before the given time, earliest
// first, and the tree's current zxid for Entry.ReapAsOf. They stay in their queue until they change
// or are deleted.
func (t *Tree) Due(class Class, at time.Duration, limit int) (due []Candidate, asOf tiers.Zxid) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for path, key := range t.candidates[class].Due(int64(at)) {
		if len(due) == limit {
			break
		}
		if key.At != unscheduled {
			due = append(due, t.candidate(path, t.znode(path)))
		}
	}
	return due, t.zxid
}

// Postpone schedules a candidate that Due has returned at a new time, unless it has changed since.
func (t *Tree) Postpone(class Class, path string, to time.Duration) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	q := &t.candidates[class]
	if key, ok := q.Get(path); ok && key.At != unscheduled {
		q.Set(path, duequeue.Key{At: int64(to), Order: key.Order})
	}
}
