package tree

import (
	"iter"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/control"
)

// Preauthorize prepares a transaction that changes Strata's own znodes or a quota, on the member
// that receives it. It may replace txn.Ops to record the sender of rollout health reports.
//
// Apply authorizes changes to Strata's own znodes from feature level 2 on, and to quotas from level
// 3 on. At lower levels Apply must match earlier releases, so Preauthorize evaluates the same
// policy against the local replica, and returns the receipt and error of a denied transaction.
func (t *Tree) Preauthorize(txn *tiers.Txn) (_ tiers.Receipt, err error) {
	if !needsAuthorization(txn) {
		return tiers.Receipt{}, nil
	}
	txn.Ops = control.RecordSender(txn)
	t.mu.RLock()
	defer t.mu.RUnlock()
	i := 0
	if t.level < Level2 {
		i, err = control.Authorize(controlState{&t.content}, txn)
	}
	if t.level < Level3 && err == nil {
		i, err = control.AuthorizeQuotas(controlState{&t.content}, txn)
	}
	if err == nil {
		return tiers.Receipt{}, nil
	}
	return tiers.Receipt{Zxid: t.zxid, Results: tiers.FailedResults(len(txn.Ops), i, err)},
		&tiers.OpError{Op: txn.Ops[i].Kind.String(), Path: txn.Ops[i].Path, Err: err}
}

// needsAuthorization reports whether txn depends on the ACLs of paths other than its own.
func needsAuthorization(txn *tiers.Txn) bool {
	return control.Applies(txn) || control.ChangesQuotas(txn)
}

// isControlRoot reports whether path may be created regardless of its parent's ACL. Clients create
// tiers.OwnPath on first use, which may be after /zookeeper was made read-only.
func (c *content) isControlRoot(path string) bool {
	return c.level >= Level2 && path == tiers.OwnPath
}

// controlState implements control.State. Callers hold Tree.mu.
type controlState struct{ tree *content }

func (s controlState) Lookup(path string) (control.Znode, bool) {
	z := s.tree.znode(path)
	if z == nil {
		return control.Znode{}, false
	}
	return control.Znode{Data: z.data, ACL: z.acl.List, Stat: z.stat()}, true
}

func (s controlState) Children(path string) iter.Seq[string] {
	var z state
	s.tree.lookup(path, &z)
	return z.kids.all()
}

func (s controlState) Ordered() bool { return s.tree.level >= Level2 }

func (s controlState) GuardsCreations() bool { return s.tree.level >= Level5 }
