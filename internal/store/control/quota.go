package control

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

// The quota on PATH is stored in the znodes QuotaRoot+PATH+LimitsName and QuotaRoot+PATH+StatsName.
const (
	QuotaRoot  = "/zookeeper/quota"
	LimitsName = "/zookeeper_limits"
	StatsName  = "/zookeeper_stats"
)

// ChangesQuotas reports whether txn must be checked with AuthorizeQuotas. It does not allocate.
func ChangesQuotas(txn *tiers.Txn) bool {
	for i := range txn.Ops {
		if changesQuota(&txn.Ops[i]) {
			return !tiers.IsSuper(txn.Caller)
		}
	}
	return false
}

func changesQuota(op *tiers.Op) bool {
	return tiers.AtOrBelow(op.Path, QuotaRoot) && !op.Kind.IsReadOnly()
}

// AuthorizeQuotas checks that the caller has admin permission on every path whose quota txn
// changes. If not, it returns the index of the failing op and an error that wraps tiers.ErrNoAuth.
// From feature level 3 on, it is part of the replicated state machine, like [Authorize].
func AuthorizeQuotas(state State, txn *tiers.Txn) (failed int, err error) {
	if !ChangesQuotas(txn) {
		return 0, nil
	}
	r := newRequest(state, txn)
	for i := range txn.Ops {
		if op := &txn.Ops[i]; changesQuota(op) {
			if reason := r.authorizeQuota(op); reason != nil {
				return i, fmt.Errorf("%w: change a quota: %w", tiers.ErrNoAuth, reason)
			}
		}
	}
	return 0, nil
}

func (r *request) authorizeQuota(op *tiers.Op) error {
	path := strings.TrimPrefix(op.Path, QuotaRoot)
	if limited, ok := strings.CutSuffix(path, LimitsName); ok {
		if op.Kind == tiers.OpCreate {
			// Only the nearest quota applies, so a new one exempts its subtree from the one above.
			if outer, ok := r.enclosingQuota(limited); ok {
				if err := r.require(tiers.PermAdmin, "admin", outer); err != nil {
					return err
				}
			}
		}
		return r.require(tiers.PermAdmin, "admin", limited)
	}
	if counted, ok := strings.CutSuffix(path, StatsName); ok {
		return r.require(tiers.PermAdmin, "admin", counted)
	}
	// The administrator of /a/b must be able to create and remove the directory for /a, which has
	// no effect while it is empty and open. ZooKeeper's tools do that in a request of its own.
	err := r.require(tiers.PermAdmin, "admin", path)
	harmless := op.Kind == tiers.OpDelete ||
		createsOpen(op) && op.Mode == tiers.Persistent && len(op.Data) == 0
	if err != nil && harmless && r.exists(path) &&
		(r.repeated("quota directory", path) || r.mayAdministerBelow(path)) {
		return nil
	}
	return err
}

// maxQuotaSearch limits the znodes that mayAdministerBelow visits, because any client can make
// every member run it.
const maxQuotaSearch = 10_000

// mayAdministerBelow reports whether the caller has admin permission on one of the nearest
// descendants of path. It searches whole levels while they fit maxQuotaSearch, so the result does
// not depend on the order of children.
func (r *request) mayAdministerBelow(path string) bool {
	top, _ := r.state.Lookup(path)
	parents, size := []string{path}, int(top.Stat.NumChildren)
	for len(parents) > 0 && size <= maxQuotaSearch {
		var next []string
		for _, parent := range parents {
			for name := range r.state.Children(parent) {
				child := parent + "/" + name
				z, ok := r.state.Lookup(child)
				if ok && z.ACL.Allows(tiers.PermAdmin, r.caller) {
					return true
				}
				if z.Stat.NumChildren > 0 {
					next, size = append(next, child), size+int(z.Stat.NumChildren)
				}
			}
		}
		parents = next
	}
	return false
}

// enclosingQuota returns the nearest ancestor of path that has a quota.
func (r *request) enclosingQuota(path string) (outer string, ok bool) {
	for i := 1; i < len(path); i++ {
		if path[i] != '/' {
			continue
		}
		dir := QuotaRoot + path[:i]
		if !r.exists(dir) {
			break
		}
		if r.exists(dir + LimitsName) {
			outer, ok = path[:i], true
		}
	}
	return outer, ok
}
