package stage

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/strata-coord/strata/tiers"
)

const (
	// Redacted is the suffix of a failure reason that was composed without the content of any
	// value. Applications built with 0.2.0 do not redact, and never send it.
	Redacted = " (protected content withheld)"
	// Rejected is the failure reason for an error whose text cannot be published.
	Rejected = "the application rejected a staged value" + Redacted

	maxReason = 500
)

// TrimReason returns reason as one line of valid UTF-8 of at most 500 bytes.
func TrimReason(reason string) string {
	reason = strings.ToValidUTF8(reason[:min(len(reason), maxReason)], "")
	return strings.Join(strings.Fields(reason), " ")
}

// IsPublic reports whether every value of r, and every existing znode in others, is
// world-readable. Only then may a report or a record quote an error. It returns false if an ACL
// cannot be read.
func (r *Release) IsPublic(ctx context.Context, t tiers.Tier, others ...string) bool {
	private := func(path string) bool {
		v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
		if err != nil {
			return !errors.Is(err, tiers.ErrNoNode)
		}
		return !isWorldReadable(v.ACL)
	}
	return !r.Private && !slices.ContainsFunc(others, private) &&
		!slices.ContainsFunc(r.Changes, func(c Change) bool { return private(c.Path) })
}

func isWorldReadable(acl []tiers.ACL) bool {
	return len(acl) == 0 || slices.ContainsFunc(acl, func(a tiers.ACL) bool {
		return a.Who == tiers.Anyone && a.Perms&tiers.PermRead != 0
	})
}
