package tree

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/tiers"
)

// As in ZooKeeper, a quota on /qa consists of two znodes. Clients write the
// limits to /zookeeper/quota/qa/zookeeper_limits. The tree maintains the usage in
// /zookeeper/quota/qa/zookeeper_stats, without changing its version or firing watches. There is no
// other quota state, so if a client overwrites the usage, the tree continues counting from the new
// value.
const (
	quotaRoot  = control.QuotaRoot
	limitsName = control.LimitsName
	statsName  = control.StatsName
)

// quotaPath returns the path to which a quota znode applies. name is limitsName or statsName, and
// ok is false if path is not such a znode. The root cannot have a quota.
func quotaPath(path, name string) (of string, ok bool) {
	of, below := strings.CutPrefix(path, quotaRoot)
	of, named := strings.CutSuffix(of, name)
	return of, below && named && of != "" && of[0] == '/'
}

// Excess describes a write that exceeded a quota limit but was accepted, because the limit is soft
// or is not enforced.
type Excess struct {
	Path  string // the path that has the quota
	What  string // "count" for znodes or "bytes" for data
	Used  int64  // usage including the write
	Limit int64
	Hard  bool
}

// OnExcess registers f to be called for each accepted write that exceeds a quota. f runs on the
// apply goroutine and must not block. OnExcess must be called before the first Apply.
func (t *Tree) OnExcess(f func(Excess)) {
	r := &t.changes.callbacks
	r.onExcess = append(r.onExcess, f)
}

// EnforceQuota sets whether subsequent calls to Apply enforce hard quota limits. It must be called
// from the apply goroutine.
func (t *Tree) EnforceQuota(on bool) { t.changes.enforce = on }

// quotas indexes the paths that have quota limits, so that writes to other paths can skip the quota
// checks. It is derived from the znodes and guarded by Tree.mu.
type quotas struct{ limited paths.Index[string] }

// update adjusts the index after the znode at path was created or deleted. It ignores znodes that
// do not store quota limits.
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

// nearest returns path or its nearest ancestor that has quota limits.
func (q *quotas) nearest(path string) (of string, ok bool) {
	if q.limited.Len() == 0 {
		return "", false
	}
	return q.limited.Nearest(path)
}

// account adds a change in znode count and data size to the usage of the quota that covers path, if
// there is one.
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

// setStats writes u to a quota's stats znode without changing its version or timestamps.
func (c *changes) setStats(of string, stats *state, u *usage) {
	z := *stats
	z.data = u.append(make([]byte, 0, len(stats.data)+4))
	c.edit(quotaRoot+of+statsName, &z)
}

// recount initializes a newly created stats znode with the subtree's current usage. It does nothing
// if path is not a stats znode.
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

// checkQuota rejects a write that would exceed an enforced hard limit, and reports one that exceeds
// any other limit. Writes that do not increase usage always pass.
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

// checkLimit compares a usage with its hard and soft limits. A negative limit means no limit.
func (a *txnApplier) checkLimit(of, resource string, used, hard, soft int64) error {
	switch {
	case hard >= 0 && used > hard:
		if a.enforce {
			return fmt.Errorf("%w: the write would raise the %s of %s to %d, but the limit is %d",
				tiers.ErrQuotaExceeded, resource, of, used, hard)
		}
		a.callbacks.excess = append(a.callbacks.excess, Excess{of, resource, used, hard, true})
	case soft >= 0 && used > soft:
		a.callbacks.excess = append(a.callbacks.excess, Excess{of, resource, used, soft, false})
	}
	return nil
}
