package tree

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/internal/store/paths"
	"github.com/strata-coord/strata/tiers"
)

// Members check values against validation rules before they submit them (see rulepath.Root). The
// tree does not interpret the rules. It only ensures that no write bypasses a new rule: the member
// sets Txn.Checked to the zxid at which it read the rules, and the tree rejects the write if a rule
// has changed since.

// ruleIndex maps each path prefix that has a validation rule to the znode that stores the rule. It
// is derived from the znodes and guarded by Tree.mu.
type ruleIndex struct{ by paths.Index[string] }

// update adjusts the index after the znode at path was created or deleted. It ignores znodes that
// do not store a rule.
func (r *ruleIndex) update(path string, there bool) {
	if !strings.HasPrefix(path, rulepath.Root) {
		return
	}
	prefix, ok := rulepath.Prefix(path)
	switch {
	case !ok:
	case there:
		r.by.Set(prefix, path)
	default:
		r.by.Remove(prefix)
	}
}

// Rule is a validation rule for the data of znodes at and below Prefix.
type Rule struct {
	Prefix string
	Zxid   tiers.Zxid // zxid of the rule's last modification
	Text   []byte     // must not be modified
}

// hasRules reports whether any validation rule could apply to path. Paths under /zookeeper are
// exempt, because a rule for the root would otherwise reject writes of new rules.
func (c *content) hasRules(path string) bool {
	return c.ruled.by.Len() > 0 && c.level > FirstLevel && strings.HasPrefix(path, "/") &&
		!tiers.AtOrBelow(path, "/zookeeper")
}

// Rules returns the validation rules that apply to path, and a zxid. A caller that validates a
// write against them must set Txn.Checked to that zxid, so that the tree can detect outdated rules.
// There are no rules at feature level 0.
func (t *Tree) Rules(path string) (rules []Rule, at tiers.Zxid) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.hasRules(path) {
		return nil, t.zxid
	}
	c := t.ruled.by.Above(path)
	for of, more := c.Next(); more; of, more = c.Next() {
		prefix, _ := rulepath.Prefix(of)
		z := t.znode(of)
		rules = append(rules, Rule{prefix, z.mzxid, z.data})
	}
	return rules, t.zxid
}

// HasRules reports whether any path has a validation rule. It takes no lock.
func (t *Tree) HasRules() bool { return t.summary.hasRules.Load() }

// errUnchecked rejects a write that was validated against outdated rules. A retry is safe, and the
// member has the new rule by then.
var errUnchecked = fmt.Errorf("%w: the path's validation rule changed during the write; retry",
	tiers.ErrUnavailable)

// checkRulesCurrent rejects a write that was validated before an applicable rule last changed. The
// check starts only once the rule has been activated by creating a child under its znode. By then
// all healthy members have the rule, so valid writes are not rejected.
func (a *txnApplier) checkRulesCurrent(path string) error {
	if !a.hasRules(path) {
		return nil
	}
	c := a.ruled.by.Above(path)
	for of, more := c.Next(); more; of, more = c.Next() {
		if z := a.znode(of); a.txn.Checked < z.mzxid && z.mzxid < z.pzxid {
			return errUnchecked
		}
	}
	return nil
}

// authorizeRuleV1 requires admin permission on a rule's prefix or its nearest existing ancestor. It
// applies only at feature level 1, to match release 0.2.0. Package control supersedes it.
func (a *txnApplier) authorizeRuleV1(path string) error {
	if a.level != 1 || !strings.HasPrefix(path, rulepath.Root) {
		return nil
	}
	of, ok := rulepath.Prefix(path)
	for ok {
		if z := a.znode(of); z != nil {
			if !z.acl.Allows(tiers.PermAdmin, a.txn.Caller) {
				return fmt.Errorf("%w: changing a validation rule requires admin permission on %s", tiers.ErrNoAuth, of)
			}
			return nil
		}
		of = tiers.ParentPath(of)
	}
	return nil
}

// checkValueWrite runs the validation rule checks for a write of the data at path.
func (a *txnApplier) checkValueWrite(path string) error {
	if err := a.checkRulesCurrent(path); err != nil {
		return err
	}
	return a.authorizeRuleV1(path)
}
