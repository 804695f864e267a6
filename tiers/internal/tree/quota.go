package tree

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/paths"
)

// A quota on /qa (zk-protocol 6.8) is what two znodes say: /zookeeper/quota/qa/zookeeper_limits,
// which clients write, and /zookeeper/quota/qa/zookeeper_stats, whose data the tree keeps up to
// date without any other trace. The state is in the znodes alone: what clients write into the stats
// is what is counted on from.
const (
	quotaRoot  = "/zookeeper/quota"
	limitsName = "/zookeeper_limits"
	statsName  = "/zookeeper_stats"
)

// quotaPath is the path that a limits or stats znode, by its name, is about. The root has no quota.
func quotaPath(path, name string) (of string, ok bool) {
	of, below := strings.CutPrefix(path, quotaRoot)
	of, named := strings.CutSuffix(of, name)
	return of, below && named && of != "" && of[0] == '/'
}

// Excess is a use beyond a limit that was not refused, as the limit is soft or is not enforced.
type Excess struct {
	Path  string // of the quota
	What  string // "count" (of znodes) or "bytes" (of data)
	Used  int64  // with the change
	Limit int64
	Hard  bool
}

// OnExcess has f called for each change that goes beyond a quota, as OnSessionEnd does. To be set
// before the first Apply.
func (t *Tree) OnExcess(f func(Excess)) {
	r := &t.changes.callbacks
	r.onExcess = append(r.onExcess, f)
}

// EnforceQuota says whether hard limits count in the Applies that follow. For the applier.
func (t *Tree) EnforceQuota(on bool) { t.changes.enforce = on }

// quotas has the paths that have limits, so that a write elsewhere need not look for a quota. It
// follows from the znodes, and is guarded by Tree.mu like them.
type quotas struct{ limited paths.Index[string] }

// note notes a limits znode that has come or gone, if path is one.
func (q *quotas) update(path string, there bool) {
	of, ok := quotaPath(path, limitsName)
	switch {
	case !ok:
	case there:
		q.limited.Set(of, of)
	default:
		q.limited.Remove(of)
	}
}

// nearest is the longest path at or above path that has limits.
func (q *quotas) nearest(path string) (of string, ok bool) {
	if q.limited.Len() == 0 {
		return "", false
	}
	return q.limited.Nearest(path)
}

// account counts a change in the stats of the quota that it falls under, if any.
func (c *changes) account(path string, count, bytes int) {
	of, ok := c.quotas.nearest(path)
	if !ok || count == 0 && bytes == 0 {
		return
	}
	if stats := c.znode(quotaRoot + of + statsName); stats != nil {
		u := parseUsage(stats.data)
		u.count += int64(count)
		u.bytes += int64(bytes)
		c.setStats(of, stats, &u)
	}
}

// setStats changes the data of a stats znode and nothing else.
func (c *changes) setStats(of string, stats *state, u *usage) {
	z := *stats
	z.data = u.append(make([]byte, 0, len(stats.data)+4))
	c.edit(quotaRoot+of+statsName, &z)
}

// recount fills in a stats znode that was just created: path, if it is one.
func (c *changes) recount(path string) {
	of, ok := quotaPath(path, statsName)
	if !ok {
		return
	}
	u := usage{}
	if z := c.znode(of); z != nil {
		n, bytes := z.kids.descendants()
		u.count, u.bytes = int64(n)+1, bytes+int64(len(z.data))
	}
	c.setStats(of, c.znode(path), &u)
}

// checkQuota refuses a change that goes beyond a hard limit, if those are enforced; beyond other
// limits it is noted. What does not grow is never beyond a limit.
func (a *txnApplier) checkQuota(path string, count, bytes int) error {
	of, ok := a.quotas.nearest(path)
	if !ok || count <= 0 && bytes <= 0 {
		return nil
	}
	limits, stats := a.znode(quotaRoot+of+limitsName), a.znode(quotaRoot+of+statsName)
	if stats == nil {
		return nil
	}
	limit, used := parseUsage(limits.data), parseUsage(stats.data)
	if count > 0 {
		n, hard := used.count+int64(count), limit.hard("countHardLimit")
		if err := a.checkLimit(of, "count", n, hard, limit.count); err != nil {
			return err
		}
	}
	if bytes > 0 {
		n, hard := used.bytes+int64(bytes), limit.hard("byteHardLimit")
		return a.checkLimit(of, "bytes", n, hard, limit.bytes)
	}
	return nil
}

// within holds a use against a hard and a soft limit; negative ones are none.
func (a *txnApplier) checkLimit(of, what string, used, hard, soft int64) error {
	switch {
	case hard >= 0 && used > hard:
		if a.enforce {
			return fmt.Errorf("%w: %s of %s would be %d, and may be %d",
				tiers.ErrQuotaExceeded, what, of, used, hard)
		}
		a.callbacks.excess = append(a.callbacks.excess, Excess{of, what, used, hard, true})
	case soft >= 0 && used > soft:
		a.callbacks.excess = append(a.callbacks.excess, Excess{of, what, used, soft, false})
	}
	return nil
}
