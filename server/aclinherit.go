package server

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/internal/requestctx"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/traffic/tally"
	"github.com/strata-coord/strata/tiers"
)

// followACLInheritance watches the setting through an agent until the server stops, and returns a
// function for zkcompat.Config.InheritsACLs. That reports true until the setting is known, so that
// the first clients of a restarted agent are not denied.
func (s *Server) followACLInheritance(t data.Tree) func() bool {
	var off atomic.Bool
	watch := func() {
		present := false
		for e, err := range data.Watch(s.running, t, aclinherit.Path) {
			if err != nil {
				return
			}
			if e.Kind != data.Complete && e.Path == aclinherit.Path {
				present = e.Kind == data.Present
			}
			off.Store(!present)
		}
	}
	s.work.Go(func() {
		watch()
		for retry.Sleep(s.running, time.Second) == nil {
			watch()
		}
	})
	return func() bool { return !off.Load() }
}

// lacksACLInheritance reports whether the root is protected although ACL inheritance is off. The
// node is nil while it is being opened.
func lacksACLInheritance(ctx context.Context, node *coord.Node) bool {
	if node == nil || node.ReadyErr() != nil || node.ReadOnly() || node.InheritsACLs() {
		return false
	}
	ctx, cancel := context.WithTimeout(requestctx.ForClient(ctx), aclSurveyTimeout)
	defer cancel()
	root, err := tiers.As(tally.Below(node.Tier()), identity.Super()).Read(ctx,
		tiers.Query{Path: "/", Want: tiers.WantACL})
	// Check the setting again, because the read has made this member catch up.
	return err == nil && len(root.ACL) > 0 && !slices.Contains(root.ACL, tiers.OpenACL[0]) &&
		!node.InheritsACLs()
}
