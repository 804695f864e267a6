package server

import (
	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/migration"
)

// levelWarnings reports a feature level at which new znodes are open, such as that of a cluster
// whose migration was finalized by release 0.5.0. An unfinished migration will raise the level
// itself. The node is nil while it is being opened.
func levelWarnings(node *coord.Node) []string {
	if node == nil || node.ReadyErr() != nil {
		return nil
	}
	level := node.Outlook().Level
	if level >= migration.ProtectedLevel || node.Status().Migration != "" {
		return nil
	}
	return []string{migration.LevelWarning(level)}
}
