package tree

import (
	"iter"

	"github.com/strata-coord/strata/internal/store/control"
	"github.com/strata-coord/strata/tiers"
)

// RecordSender records the sender of rollout health reports, on the member that receives txn. It
// may replace txn.Ops.
func RecordSender(txn *tiers.Txn) {
	if needsAuthorization(txn) {
		txn.Ops = control.RecordSender(txn)
	}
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

func (s controlState) GuardsCreations() bool { return s.tree.level >= Level5 }
