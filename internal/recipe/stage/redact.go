package stage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/aclcheck"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

const (
	// Redacted is appended to a host's reason for rejecting a rollout, to indicate that the reason
	// quotes no configuration value.
	Redacted = " (protected content withheld)"
	// Rejected is the generic reason that a host reports for a failed rollout when the real error
	// could reveal a secret value.
	Rejected = "the application rejected a staged value" + Redacted

	maxReason = 500
)

// TrimReason returns reason as one line of valid UTF-8 of at most 500 bytes.
func TrimReason(reason string) string {
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
	return strings.Join(strings.Fields(reason), " ")
}

// IsPublic reports whether all values of the release r, and all existing znodes among the other
// given paths, are world-readable. Only then may error messages, which can quote values, be
// published. A znode that r creates is as readable as its nearest ancestor. IsPublic returns false
// if an ACL cannot be read.
func (r *Release) IsPublic(ctx context.Context, t tiers.Tier, others ...string) bool {
	private := func(path string) bool {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
		if err != nil {
			return !errors.Is(err, tiers.ErrNoNode)
		}
		return !aclcheck.IsWorldReadable(v.ACL)
	}
	privateChange := func(c Change) bool {
		if !c.Created {
			return private(c.Path)
		}
		acl, err := steps.AncestorACL(ctx, t, c.Path)
		return err != nil || !aclcheck.IsWorldReadable(acl) || private(c.Path)
	}
	return !r.Private && !slices.ContainsFunc(others, private) &&
		!slices.ContainsFunc(r.Changes, privateChange)
}
