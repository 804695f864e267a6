package server

import (
	"context"
	"slices"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/sideband"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
)

// lacksACLInheritance reports whether the root is protected although ACL inheritance is off. The
// node is nil while it is being opened.
func lacksACLInheritance(ctx context.Context, node *coord.Node) bool {
	if node == nil || node.ReadyErr() != nil || node.ReadOnly() || node.InheritsACLs() {
		return false
	}
	ctx, cancel := context.WithTimeout(sideband.ForClient(ctx), aclSurveyTimeout)
	defer cancel()
	root, err := tiers.As(tally.Below(node.Tier()), identity.Super()).Read(ctx,
		tiers.Query{Path: "/", Want: tiers.WantACL})
	// Check the setting again, because the read has made this member catch up.
	return err == nil && len(root.ACL) > 0 && !slices.Contains(root.ACL, tiers.OpenACL[0]) &&
		!node.InheritsACLs()
}
