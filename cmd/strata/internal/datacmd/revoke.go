package datacmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/strata-coord/strata/cmd/strata/internal/cli"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/internal/auth/identity"
	"github.com/strata-coord/strata/tiers"
)

func newRevoke() *cobra.Command {
	c := &aclCommand{recursive: true}
	return c.Register(&cobra.Command{
		Use:   "revoke IDENTITY[:PERMISSIONS] PATH...",
		Short: "Remove an identity from the ACLs of subtrees",
		Long: `Remove the permissions of IDENTITY, by default all, from the ACL of each PATH and of its
descendants, and keep their other entries. IDENTITY is SCHEME:ID, as in "strata acl set --help";
digest:USER covers every password of that user. If an ACL would become empty, you become the znode's
owner, as with auth::cdrwa.

A revocation also covers the version history. A deleted znode follows its nearest existing ancestor.

This requires admin permission. The change is not atomic, and can be repeated. If a znode denies
access, the command continues with the others, and then exits with 1.`,
		Example: `  strata acl revoke x509:CN=api /
  strata acl revoke x509:CN=web:cdw /config/web`,
		Args: cli.Args(2, 1+maxGrantPaths),
		RunE: c.Run(c.revoke),
	})
}

func (c *aclCommand) revoke(
	ctx context.Context, t data.Tree, cmd *cobra.Command, args []string,
) error {
	revoked, err := parseRevoked(args[0])
	if err != nil {
		return err
	}

	var changed int
	var public bool
	paths, tier := args[1:], t.Tier()
	visit := func(paths []string) []error {
		edited, errs := editACLs(ctx, tier, paths, func(acl []tiers.ACL) []tiers.ACL {
			for _, e := range acl {
				if e.Who == tiers.Anyone && revoked.Who != e.Who && e.Perms&revoked.Perms != 0 {
					public = true
				}
			}
			return subtractACL(acl, revoked)
		})
		changed += edited
		return errs
	}

	var errs []error
	for _, root := range paths { // continue after an error, to revoke as much as possible
		_, denied, err := c.walk(ctx, tier, root, visit)
		c.skipped = nil // no grant reaches the system znodes
		c.reportSkipped(cmd, denied)
		if errors.Is(err, tiers.ErrInvalidACL) {
			err = fmt.Errorf("take ownership of a znode whose ACL would be empty: %w", explainInvalidACL(err))
		} else if err == nil && len(denied) > 0 {
			err = &tiers.OpError{Op: "set ACL", Path: denied[0], Err: tiers.ErrNoAuth}
		}
		errs = append(errs, err)
	}

	if public {
		fmt.Fprintln(cmd.ErrOrStderr(), `strata: warning: world:anyone still grants access to some of these znodes: see "strata acl get -r"`)
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%d changed: %w", changed, err)
	}
	return c.Print(cmd, aclChanges{paths, changed}, fmt.Sprintf("%d changed\n", changed))
}

// parseRevoked parses IDENTITY[:PERMISSIONS]. The ID of a digest identity may lack the hash.
func parseRevoked(text string) (tiers.ACL, error) {
	scheme, id, _ := strings.Cut(text, ":")
	switch {
	case scheme == "auth", id == "", aclSeparator.MatchString(text):
		return tiers.ACL{}, errors.New("want one identity to revoke, such as x509:CN=web or digest:USER")
	case scheme == identity.Digest && !strings.Contains(id, ":"):
		return tiers.ACL{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: scheme, ID: id}}, nil
	}
	e, err := parseACLEntry(text)
	// Only these schemes usually have a colon in their ID. Elsewhere it precedes the permissions.
	if err != nil && (scheme == identity.Digest || scheme == "ip" || !strings.Contains(id, ":")) {
		e, err = parseACLEntry(text + ":")
	}
	if e.Perms == 0 {
		e.Perms = tiers.PermAll
	}
	return e, err
}

// subtractACL returns acl without the revoked permissions, or nil if it grants none of them.
func subtractACL(acl []tiers.ACL, revoked tiers.ACL) []tiers.ACL {
	var rest []tiers.ACL
	for _, e := range acl {
		if matchesRevoked(e.Who, revoked.Who) {
			e.Perms &^= revoked.Perms
			if e.Perms == 0 {
				continue
			}
		}
		rest = append(rest, e)
	}
	switch {
	case slices.Equal(rest, acl):
		return nil
	case len(rest) == 0:
		return []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	}
	return rest
}

func matchesRevoked(who, revoked tiers.Identity) bool {
	if who.Scheme != identity.Digest || revoked.Scheme != identity.Digest {
		return identity.Normalize(who) == revoked
	}
	// A redacted hash matches too, so that a caller without admin permission gets a denial.
	user, hash, _ := strings.Cut(who.ID, ":")
	return who == revoked || user == revoked.ID || hash == "x" && strings.HasPrefix(revoked.ID, user+":")
}
