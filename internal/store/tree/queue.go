package tree

import (
	"cmp"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/locknames"
	"github.com/strata-coord/strata/tiers"
)

// queue orders the children of a znode that contend for a lock, so that the cost of an acquisition
// does not depend on the number of waiters. It serves tiers.Query.Contender, tiers.Result.Queue and
// tiers.Event.Head.
//
// A queue is an index of the child names, and not replicated state: it never changes the outcome of
// a transaction. A replica builds it when it first lists the contenders for a client, maintains it
// until the last child is deleted, and does not store it in snapshots. It is guarded by Tree.mu.
type queue struct {
	byMode [locknames.Reader + 1][]contender // each sorted; the list for locknames.None is empty
}

type contender struct {
	sequence int64
	name     string
}

// compare orders contenders by sequence number. Only explicitly named znodes can have equal ones.
func (c contender) compare(d contender) int {
	if c.sequence != d.sequence {
		return cmp.Compare(c.sequence, d.sequence)
	}
	return strings.Compare(c.name, d.name)
}

// contenders returns the queue of c, or nil if it has no children. The caller must hold Tree.mu
// at least for reading.
func (c *children) contenders() *queue {
	if c.len() == 0 {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.queue != nil {
		return c.queue
	}
	q := new(queue)
	for name := range c.names.all() {
		if mode, n := locknames.Parse(name); mode != locknames.None {
			q.byMode[mode] = append(q.byMode[mode], contender{n, name})
		}
	}
	for _, list := range q.byMode {
		slices.SortFunc(list, contender.compare)
	}
	c.queue = q
	return q
}

// add inserts a new child if it is a contender.
func (q *queue) add(name string) {
	if mode, n := locknames.Parse(name); mode != locknames.None {
		i, _ := slices.BinarySearchFunc(q.byMode[mode], contender{n, name}, contender.compare)
		q.byMode[mode] = slices.Insert(q.byMode[mode], i, contender{n, name})
	}
}

// remove deletes a child if it is a contender. That takes constant time at either end of the queue.
func (q *queue) remove(name string) {
	mode, n := locknames.Parse(name)
	list := q.byMode[mode]
	switch i, found := slices.BinarySearchFunc(list, contender{n, name}, contender.compare); {
	case !found:
	case i < len(list)/2:
		copy(list[1:], list[:i])
		list[0] = contender{}
		q.byMode[mode] = list[1:]
	default:
		q.byMode[mode] = slices.Delete(list, i, i+1)
	}
}

// head returns the name of the first contender, or "" if there is none.
func (q *queue) head() string {
	var first contender
	for _, list := range q.byMode {
		if len(list) > 0 && (first.name == "" || list[0].compare(first) < 0) {
			first = list[0]
		}
	}
	return first.name
}

// listFor returns the sorted names that decide whether the named contender has the lock; see
// tiers.Query.Contender. The caller must hold Tree.mu at least for reading.
func (c *children) listFor(name string) (names []string) {
	q := c.contenders()
	if q == nil {
		return nil
	}
	mode, n := locknames.Parse(name)
	if mode != locknames.None && c.has(name) {
		names = append(names, name)
	}
	for _, ahead := range q.byMode {
		if mode != locknames.None {
			i, _ := slices.BinarySearchFunc(ahead, contender{sequence: n}, contender.compare)
			ahead = ahead[:i]
		}
		if len(ahead) > 0 {
			names = append(names, ahead[0].name, ahead[len(ahead)-1].name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// maxListedNames limits the bytes of names that listQueues adds to the results of one transaction.
// A client lists the contenders itself if a result has none.
const maxListedNames = 1 << 20

// listQueues sets tiers.Result.Queue for the lock requests of txn, which has just been committed.
func (c *content) listQueues(txn *tiers.Txn, results []tiers.Result) {
	for i, listed := 0, 0; i < len(txn.Ops) && listed < maxListedNames; i++ {
		op := &txn.Ops[i]
		if op.Version != tiers.Implicit || op.Kind != tiers.OpCreate ||
			op.Mode != tiers.EphemeralSequential {
			continue
		}
		dir, name := tiers.SplitPath(results[i].Path)
		if mode, _ := locknames.Parse(name); mode == locknames.None {
			continue
		}
		if parent := c.znode(dir); parent != nil && parent.acl.Allows(tiers.PermRead, txn.Caller) {
			results[i].Queue = new(parent.kids.listFor(name))
			for _, other := range *results[i].Queue {
				listed += len(other)
			}
		}
	}
}

// markHeads sets tiers.Event.Head in the events of a commit whose changes are complete. Head
// replaces a listing, so it is omitted unless every recipient of the event may list the directory.
// A waiter whose access has been revoked therefore fails instead of acquiring the lock.
func (c *changes) markHeads() {
	for i := range c.events {
		ev := &c.events[i]
		if ev.Type != tiers.NodeDeleted {
			continue
		}
		if mode, _ := locknames.Parse(ev.Path); mode == locknames.None {
			continue
		}
		dir := tiers.ParentPath(ev.Path)
		kids := c.lists[dir]
		if kids == nil || kids.queue == nil {
			continue
		}
		if head := kids.queue.head(); head != "" && c.znode(dir).acl.Covers(ev.ACL, tiers.PermRead) {
			ev.Head = c.znode(strings.TrimSuffix(dir, "/") + "/" + head).czxid
		}
	}
}
