package rollout

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/coord/config/release"
	"github.com/strata-coord/strata/internal/recipe/stage"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// A rollout must not let a client change a value that an ACL protects from it. Members authorize
// changes to the rollout's znodes, but those stored below feature level 2 may be forged, and ACLs
// can change during a rollout. The controller and the hosts therefore require separate proof: the
// commit that stages a protected value also rewrites the current value, which needs write
// permission. The proof holds while that commit is the path's latest. A staged value is unreadable
// until the controller copies the readers from the path's ACL. For new znodes, see create.go.

// super is the superuser identity, which bypasses ACL checks.
var super = []tiers.Identity{{Scheme: "super"}}

// nobodyPrefix starts the ID of a digest identity that no password matches.
const nobodyPrefix = "nobody:"

// denyAllACL returns an ACL that grants access to no client except the superuser.
func denyAllACL() []tiers.ACL {
	return []tiers.ACL{{Perms: tiers.PermRead,
		Who: tiers.Identity{Scheme: "digest", ID: nobodyPrefix + rand.Text()}}}
}

// protected reports, for each change of a release, whether an ACL protects its value. It returns
// ErrProtected if the caller may not make such a change.
func protected(ctx context.Context, t Tree, p *release.Plan) ([]bool, error) {
	all := make([]bool, len(p.Steps))
	err := steps.Each(len(all), func(i int) error {
		s := &p.Steps[i]
		if s.Same() {
			return nil
		}
		var err error
		all[i], err = isProtected(ctx, t.Tier(), s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.Path, err)
		}
		return nil
	})
	if err != nil || !slices.Contains(all, true) {
		return all, err
	}
	// Check the permissions with a transaction that writes or creates the znodes, and then fails on
	// purpose.
	txn := tiers.Txn{Caller: p.As}
	created := make(map[string]bool)
	for i := range all {
		switch s := &p.Steps[i]; {
		case !all[i]:
		case s.Exists:
			txn.Ops = append(txn.Ops, s.Again())
		default:
			top, err := firstMissing(ctx, tiers.As(t.Tier(), p.As...), s.Path)
			if err != nil {
				return all, err
			}
			if !created[top] {
				created[top] = true
				txn.Ops = append(txn.Ops, steps.Create(top, nil, tiers.Persistent))
			}
		}
	}
	txn.Ops = append(txn.Ops, steps.Check(tiers.OwnPath+"/"+rand.Text()))
	_, err = tiers.Do(ctx, t.Tier(), txn)
	if errors.Is(err, tiers.ErrNoAuth) {
		return all, fmt.Errorf("%w: log in as a user with write permission, or with create permission for a new znode: %w", ErrProtected, err)
	}
	return all, nil // Begin reports any other error
}

// isProtected reports whether an ACL protects the value that s changes. It returns ErrProtected if
// such a change cannot be staged.
func isProtected(ctx context.Context, t tiers.Tier, s *release.Step) (bool, error) {
	open, err := isOpenChange(ctx, t, s.Path, s.Delete)
	switch {
	case err != nil:
		return false, err
	case !open && s.Delete:
		return true, fmt.Errorf("%w: only a release without stages can delete a protected znode",
			ErrProtected)
	case s.Exists:
		return !open, nil
	}
	return isProtectedCreation(ctx, t, s, open)
}

// isOpenChange reports whether every client may write or delete the value at path. It returns
// tiers.ErrNoAuth below /zookeeper, where an open ACL does not imply permission.
func isOpenChange(ctx context.Context, t tiers.Tier, path string, deleted bool) (bool, error) {
	if tiers.AtOrBelow(path, "/zookeeper") {
		return false, fmt.Errorf("%w: znodes below /zookeeper cannot be staged", tiers.ErrNoAuth)
	}
	open, err := steps.IsOpen(ctx, t, path, 0)
	if err != nil || !open || !deleted {
		return open, err
	}
	return steps.AnyoneMay(ctx, t, steps.Parent(path), tiers.PermDelete, 0)
}

// syncReadACLs copies read permissions from each ACL-protected path to the znode that holds its new
// value for the canaries, so that exactly the same clients can read both.
func (s *Steerer) syncReadACLs(ctx context.Context, r *Record, in *stage.Release) error {
	t := tiers.As(s.tree.Tier(), super...)
	for i, c := range r.Changes {
		if in.Changes[i].Created { // findConflict has checked that both list the same paths
			if err := syncCreationReaders(ctx, t, r.Name, c.Path); err != nil {
				return fmt.Errorf("staged release %s: %s: %w", r.Name, c.Path, err)
			}
			continue
		}
		if !c.Protected {
			continue
		}
		to := stage.ValuePath(r.Name, c.Path)
		of, err1 := t.Read(ctx, tiers.Query{Path: c.Path, Want: tiers.WantACL})
		is, err2 := t.Read(ctx, tiers.Query{Path: to, Want: tiers.WantACL})
		err := errors.Join(err1, err2)
		if errors.Is(err, tiers.ErrNoNode) {
			continue // findConflict rolls the release back
		}
		readers := entriesWith(tiers.PermRead, of.ACL)
		if len(readers) == 0 {
			if len(is.ACL) == 1 && strings.HasPrefix(is.ACL[0].Who.ID, nobodyPrefix) {
				readers = is.ACL
			} else {
				readers = denyAllACL()
			}
		}
		if err == nil && !slices.Equal(readers, is.ACL) {
			_, err = tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpSetACL, Path: to,
				ACL: readers, Version: is.Stat.Aversion}}})
		}
		if err != nil {
			return fmt.Errorf("staged release %s: %s: %w", r.Name, c.Path, err)
		}
	}
	return nil
}

// entriesWith returns the entries of acl that grant perm, without their other permissions.
func entriesWith(perm tiers.Perm, acl []tiers.ACL) (entries []tiers.ACL) {
	for _, e := range acl {
		if e.Perms&perm != 0 {
			entries = append(entries, tiers.ACL{Perms: perm, Who: e.Who})
		}
	}
	return entries
}

// verifyAuthorized checks that each change is either permitted to all clients or was staged by a
// client with write permission. Otherwise it returns tiers.ErrNoAuth.
func (s *Steerer) verifyAuthorized(ctx context.Context, r *Record, p *release.Plan) error {
	t := s.tree.Tier()
	return steps.Each(len(r.Changes), func(i int) error {
		c := &r.Changes[i]
		may, err := isOpenChange(ctx, t, c.Path, c.Deleted)
		if err == nil && !may && !c.Deleted {
			// An open creation needed no permission, so it does not outlast a lock-down.
			change := stage.Change{Path: c.Path, Created: c.Protected && !p.Steps[i].Exists}
			may, err = stage.WriteAuthorized(ctx, tiers.As(t, super...), r.Name, change, 0)
			if errors.Is(err, tiers.ErrNoNode) && !p.Steps[i].Exists {
				err = nil
			}
		}
		if err == nil && !may {
			err = fmt.Errorf("%s: %w: the value was not staged by a user with write permission", c.Path,
				tiers.ErrNoAuth)
		}
		return err
	})
}
