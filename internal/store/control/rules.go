package control

import (
	"fmt"
	"strings"

	"github.com/strata-coord/strata/internal/format/rulepath"
	"github.com/strata-coord/strata/tiers"
)

// authorizeRule authorizes changes to the validation rule rules/NAME, which require admin
// permission on the paths that the rule covers. It also authorizes the child znode that a client
// creates and immediately deletes to activate the rule.
func (r *request) authorizeRule(op *tiers.Op, name, child string) error {
	prefix, ok := rulepath.Prefix(rulepath.Root + "/" + name)
	switch {
	case !ok, op.Kind == tiers.OpCreate && !createsOpen(op):
		return errOperatorOnly
	case child != "" && r.written[op.Path] != tiers.OpDelete:
		return errOperatorOnly // a lasting child would block the removal of the rule
	case child == "" && op.Kind != tiers.OpDelete && op.Path != rulepath.Of(prefix):
		return errOperatorOnly // a second spelling of the prefix would shadow its rule
	}
	if err := r.require(tiers.PermAdmin, "admin", prefix); err != nil || child != "" {
		return err
	}
	if !r.administersSubtree(prefix) {
		return fmt.Errorf("admin permission is required on every znode below %s that has children",
			prefix)
	}
	return nil
}

// administersSubtree reports whether the caller administers every descendant of path that has
// children. Leaves need no check: the administrator of their parent can replace them anyway.
func (r *request) administersSubtree(path string) bool {
	if r.repeated("subtree", path) {
		return true
	}
	dir := strings.TrimSuffix(path, "/") + "/"
	for name := range r.state.Children(path) {
		child := dir + name
		z, _ := r.state.Lookup(child)
		if z.Stat.NumChildren == 0 || child == systemPath {
			continue
		}
		if !z.ACL.Allows(tiers.PermAdmin, r.caller) || !r.administersSubtree(child) {
			return false
		}
	}
	return true
}
