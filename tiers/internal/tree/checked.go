package tree

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/paths"
)

// The members check values by rules, before they submit them: see tiers.RulesPath. The tree does
// not know what a rule says. It only sees to it that nobody's values slip past a new one: a member
// says in Txn.Checked which state of the rules it went by.

// ruled has the prefixes that have a rule, each with the path of its znode. It follows from the
// znodes, and is guarded by Tree.mu like them.
type ruleIndex struct{ by paths.Index[string] }

// note notes a rule that has come or gone, if path has one.
func (r *ruleIndex) update(path string, there bool) {
	if !strings.HasPrefix(path, tiers.RulesPath) {
		return
	}
	prefix, ok := tiers.RulePrefix(path)
	switch {
	case !ok:
	case there:
		r.by.Set(prefix, path)
	default:
		r.by.Remove(prefix)
	}
}

// Rule is one that a value must keep.
type Rule struct {
	Prefix string
	Zxid   tiers.Zxid // of its last change
	Text   []byte     // the caller must not change it
}

// hasRules tells whether a path may have any. What is ZooKeeper's and Strata's own has none: a rule
// for everything would refuse the next one.
func (c *content) hasRules(path string) bool {
	return c.ruled.by.Len() > 0 && c.level > FirstLevel && strings.HasPrefix(path, "/") &&
		!tiers.AtOrBelow(path, "/zookeeper")
}

// Rules returns those for the values of path, and the zxid for Txn.Checked of who goes by them.
// There are none at FirstLevel.
func (t *Tree) Rules(path string) (rules []Rule, at tiers.Zxid) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if !t.hasRules(path) {
		return nil, t.zxid
	}
	c := t.ruled.by.Above(path)
	for of, more := c.Next(); more; of, more = c.Next() {
		prefix, _ := tiers.RulePrefix(of)
		z := t.znode(of)
		rules = append(rules, Rule{prefix, z.mzxid, z.data})
	}
	return rules, t.zxid
}

// errUnchecked: nothing was done, and the member has the rule by now.
var errUnchecked = fmt.Errorf("%w: this member did not know the latest rule for the path: try again",
	tiers.ErrUnavailable)

// checked refuses a value of which its member did not know a rule. A rule only counts so once its
// znode has had a child since it was written: by then members that are well know it, so that no
// good value is refused.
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

// mayRule requires admin permission on a rule's prefix or its nearest existing ancestor. It applies
// only at level 1, to match release 0.2.0. Package control supersedes it.
func (a *txnApplier) authorizeRuleV1(path string) error {
	if a.level != 1 || !strings.HasPrefix(path, tiers.RulesPath) {
		return nil
	}
	of, ok := tiers.RulePrefix(path)
	for ok {
		if z := a.znode(of); z != nil {
			if !z.acl.Allows(tiers.PermAdmin, a.txn.Caller) {
				return fmt.Errorf("%w: a rule needs that to administer %s", tiers.ErrNoAuth, of)
			}
			return nil
		}
		of = tiers.ParentPath(of)
	}
	return nil
}

// mayWrite is checked and mayRule, for a value that is written.
func (a *txnApplier) checkValueWrite(path string) error {
	if err := a.checkRulesCurrent(path); err != nil {
		return err
	}
	return a.authorizeRuleV1(path)
}
