package revert

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// limitToAncestor returns the permissions of stored, the ACL of the deleted znode at path, that its
// ancestors grant too. A revocation cannot change the ACL of a deleted znode, so the ancestors are
// the only evidence that a permission is still wanted.
func limitToAncestor(
	ctx context.Context, t tiers.Tier, caller []tiers.Identity, path string, stored []tiers.ACL,
) ([]tiers.ACL, error) {
	ancestor, current, err := governingACL(ctx, t, caller, path)
	if err != nil {
		return nil, fmt.Errorf("recreate %s: %w", path, err)
	}
	acl, ok := intersect(stored, current, caller)
	if !ok {
		return nil, fmt.Errorf("%w: recreating %s with other users' digest entries requires the admin permission on %s", tiers.ErrNoAuth, path, ancestor)
	}
	return acl, nil
}

// governingACL returns the nearest ancestor of path that exists or has a history, and the ACL that
// it has or would be recreated with.
func governingACL(
	ctx context.Context, t tiers.Tier, caller []tiers.Identity, path string,
) (ancestor string, acl []tiers.ACL, err error) {
	for ancestor = tiers.ParentPath(path); ; ancestor = tiers.ParentPath(ancestor) {
		v, err := t.Read(ctx, tiers.Query{Path: ancestor, Want: tiers.WantACL, Fresh: true})
		if !errors.Is(err, tiers.ErrNoNode) || ancestor == "/" {
			return ancestor, v.ACL, err
		}
		if acl, err = ParentACL(ctx, t, caller, ancestor); acl != nil || err != nil {
			return ancestor, acl, err
		}
	}
}

// intersect returns an ACL with the permissions that both stored and current grant. The caller's
// own entries are kept, because a client that creates a znode can choose any ACL. ok is false if
// the result depends on a password digest that is redacted in current.
func intersect(stored, current []tiers.ACL, caller []tiers.Identity) (acl []tiers.ACL, ok bool) {
	if len(current) == 0 { // an empty ACL allows everything
		current = tiers.OpenACL
	}
	if len(stored) == 0 {
		stored = tiers.OpenACL
	}

	index := make(map[tiers.Identity]int)
	grant := func(who tiers.Identity, perms tiers.Perm) {
		if i, listed := index[who]; listed {
			acl[i].Perms |= perms
		} else if perms != 0 {
			index[who] = len(acl)
			acl = append(acl, tiers.ACL{Perms: perms, Who: who})
		}
	}

	public := permsOf(current, tiers.Anyone)
	for _, s := range stored {
		if s.Who != tiers.Anyone && slices.Contains(caller, s.Who) {
			grant(s.Who, s.Perms)
			continue
		}
		for _, c := range current {
			both := s.Perms & c.Perms
			switch hidden := isRedacted(c.Who); {
			case includes(c.Who, s.Who):
				grant(s.Who, both)
			case both&^public == 0: // the entry of world:anyone grants these
			case hidden && (s.Who == tiers.Anyone || redact(s.Who) == c.Who):
				return nil, false
			case includes(s.Who, c.Who):
				grant(c.Who, both)
			}
		}
	}

	if len(acl) == 0 {
		return []tiers.ACL{{Who: tiers.Anyone}}, true // only a super user has access
	}
	return acl, true
}

// permsOf returns the permissions of the entries that name who.
func permsOf(acl []tiers.ACL, who tiers.Identity) (perms tiers.Perm) {
	for _, e := range acl {
		if e.Who == who {
			perms |= e.Perms
		}
	}
	return perms
}

// includes reports whether every client that matches the ACL identity inner also matches outer.
func includes(outer, inner tiers.Identity) bool {
	if outer.Scheme != "ip" || inner.Scheme != "ip" {
		return outer == inner || outer == tiers.Anyone
	}
	a, okA := tiers.ParseNetwork(outer.ID)
	b, okB := tiers.ParseNetwork(inner.ID)
	return okA && okB && a.Bits() <= b.Bits() && a.Contains(b.Addr())
}
