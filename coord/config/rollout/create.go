package rollout

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/auth/aclinherit"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// A znode that a rollout creates gets the ACL that it would get if the rollout's author applied the
// release without stages at the time of the promotion. The controller promotes as a super user, so
// the ACL of the staged value tells it what the author would have requested:
//
//   - The open ACL requests a derived ACL. Begin uses it if every client may use the nearest
//     ancestor. A rollout that release 0.5.0 stored has it below any ancestor.
//   - An ACL that starts with a nobodyPrefix entry requests a derived ACL too. Its other entries
//     with PermCreate name the author, who gains aclinherit.UsePerms. Those with PermRead are the
//     readers of the derived ACL, which the controller keeps current.
//   - Any other ACL is the author's own choice, and is copied.
//
// A forged author gains nothing, because a client that may create a znode may choose its ACL.

// isProtectedCreation reports whether an ACL protects the znode that s creates. open specifies
// whether every client may create it.
func isProtectedCreation(
	ctx context.Context, t tiers.Tier, s *release.Step, open bool,
) (bool, error) {
	switch supported := stage.CreationsAuthorized(t, s.Path); {
	case !open && !supported:
		return true, fmt.Errorf("%w: the tier cannot authorize the staging of a new protected znode: apply the release without stages", ErrProtected)
	case !open || !supported || s.ACL != nil:
		return !open, nil
	}
	acl, err := steps.AncestorACL(ctx, t, s.Path)
	return !grants(acl, aclinherit.UsePerms, nil), err
}

// firstMissing returns the outermost znode that must be created for path to exist.
func firstMissing(ctx context.Context, t tiers.Tier, path string) (string, error) {
	missing, err := revert.MissingParents(ctx, t, path, make(map[string]bool))
	return append(missing, path)[0], err
}

// deriveRequest returns the ACL of a staged value that no client can read yet, and that requests a
// derived ACL for the given authors.
func deriveRequest(authors ...tiers.Identity) []tiers.ACL {
	acl := denyAllACL()
	acl[0].Perms = tiers.PermCreate
	for _, id := range authors {
		acl = append(acl, tiers.ACL{Perms: tiers.PermCreate, Who: id})
	}
	return acl
}

// parseDeriveRequest reports whether the ACL of a staged value requests a derived ACL, and returns
// the identities of its author.
func parseDeriveRequest(acl []tiers.ACL) (author []tiers.Identity, ok bool) {
	if len(acl) == 0 || !strings.HasPrefix(acl[0].Who.ID, nobodyPrefix) {
		return nil, slices.Equal(acl, tiers.OpenACL)
	}
	for _, e := range entriesWith(tiers.PermCreate, acl[1:]) {
		author = append(author, e.Who)
	}
	return author, true
}

// derivedACL returns the ACL that the missing znode at path would get if author created it now.
// widened is true if it differs from the ancestor's ACL. An author that is unknown or has lost the
// permission to create the znode gains nothing.
func derivedACL(
	ctx context.Context, t tiers.Tier, path string, author []tiers.Identity,
) (acl []tiers.ACL, widened bool, err error) {
	acl, err = steps.AncestorACL(ctx, t, path)
	if err != nil || len(author) == 0 || !grants(acl, tiers.PermCreate, author) ||
		grants(acl, aclinherit.UsePerms, author) {
		return acl, false, err
	}
	return aclinherit.Widen(acl, tiers.InheritOwned, author), true, nil
}

// grants reports whether acl grants all of perms to the caller.
func grants(acl []tiers.ACL, perms tiers.Perm, caller []tiers.Identity) bool {
	for _, e := range acl {
		if e.Who.Admits(caller) {
			perms &^= e.Perms
		}
	}
	return perms == 0 || len(acl) == 0
}

// syncCreationReaders lets exactly those clients read the staged value of the missing znode at path
// that could read the znode if it were created now.
func syncCreationReaders(ctx context.Context, t tiers.Tier, name, path string) error {
	valuePath := stage.ValuePath(name, path)
	staged, err := t.Read(ctx, tiers.Query{Path: valuePath, Want: tiers.WantACL})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil // findConflict rolls the release back
	}
	author, derive := parseDeriveRequest(staged.ACL)
	if err != nil || !derive {
		return err
	}
	derived, _, err := derivedACL(ctx, t, path, author)
	if err != nil {
		return err
	}
	request := entriesWith(tiers.PermCreate, staged.ACL)
	if slices.Equal(staged.ACL, tiers.OpenACL) {
		if grants(derived, tiers.PermRead, nil) {
			return nil
		}
		request = deriveRequest()
	}
	acl := request
	for _, e := range entriesWith(tiers.PermRead, derived) {
		if !slices.Contains(acl, e) { // members drop duplicates, so the ACLs would never be equal
			acl = append(acl, e)
		}
	}
	if !slices.Equal(acl, staged.ACL) {
		err = steps.Apply(ctx, t,
			tiers.Op{Kind: tiers.OpSetACL, Path: valuePath, ACL: acl, Version: staged.Stat.Aversion})
	}
	return err
}

// setCreationACLs chooses the ACLs of the znodes that the promotion p creates, including their
// missing parents.
func setCreationACLs(ctx context.Context, t tiers.Tier, p *release.Plan) error {
	known := make(map[string]bool)
	for i := range p.Steps {
		known[p.Steps[i].Path] = true
	}
	for i := range p.Steps {
		s := &p.Steps[i]
		if s.Exists || s.Delete {
			continue
		}
		staged, err := t.Read(ctx,
			tiers.Query{Path: stage.ValuePath(p.Name, s.Path), Want: tiers.WantACL})
		if err != nil {
			return err
		}
		author, derive := parseDeriveRequest(staged.ACL)
		if !derive {
			s.ACL = staged.ACL
			continue
		}
		acl, widened, err := derivedACL(ctx, t, s.Path, author)
		if err != nil {
			return err
		}
		if !widened {
			continue // the tree copies the parent's ACL when it creates the znode
		}
		s.ACL = acl
		parents, err := revert.MissingParents(ctx, t, s.Path, known)
		if err != nil {
			return err
		}
		for _, parent := range parents {
			p.Also = append(p.Also,
				tiers.Op{Kind: tiers.OpSetACL, Path: parent, ACL: acl, Version: tiers.AnyVersion})
		}
	}
	return nil
}
