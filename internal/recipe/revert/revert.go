// Package revert selects the ACLs under which previous versions are written back. Single-value
// rollbacks and release rollbacks share one policy:
//
//   - An existing znode keeps its ACL.
//   - A deleted znode or parent is recreated with the permissions that both its ACL at the time of
//     the deletion and the ACL of its nearest existing ancestor grant.
//   - A protected version is never made world-readable, and is never written to a recreated znode
//     that has additional readers.
//
// The package also defines the history note that identifies the rollback of a release.
//
// All functions read through a tier that carries the caller's identities; see [tiers.As].
package revert

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/strata-coord/strata/internal/auth/aclcheck"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
)

// CreatorACL returns the ACL for a restored znode that has no earlier ACL: private to the caller if
// the caller has digest credentials. Otherwise it is nil, which means derived from the parent.
func CreatorACL(caller []tiers.Identity) []tiers.ACL {
	if slices.ContainsFunc(caller, func(id tiers.Identity) bool { return id.Scheme == "digest" }) {
		return []tiers.ACL{{Perms: tiers.PermAll, Who: tiers.Identity{Scheme: "auth"}}}
	}
	return nil
}

// ReadVersion returns one version of path with its ACL. The view has exactly one History entry.
func ReadVersion(ctx context.Context, t tiers.Tier, path string, number int64) (tiers.View, error) {
	v, err := t.Read(ctx, tiers.Query{
		Path: path, Want: tiers.WantRevision, Revision: number, Fresh: true,
	})
	if err == nil && len(v.History) != 1 {
		err = tiers.ErrNoHistory
	}
	if err != nil {
		return v, fmt.Errorf("version %d of %s: %w", number, path, err)
	}
	return v, nil
}

// CheckOverwrite returns [tiers.ErrNoAuth] if restoring an earlier version to the existing znode at
// path would reveal it to clients that could not read it before.
func CheckOverwrite(ctx context.Context, t tiers.Tier, path string, version *tiers.View) error {
	if aclcheck.IsWorldReadable(version.ACL) {
		return nil
	}
	current, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL, Fresh: true})
	if err != nil {
		return err
	}
	// Additional readers are acceptable if the znode's ACL was changed, because only its
	// administrators can do that. They are not if the znode was deleted and recreated, which any
	// client with access to the parent may have done.
	recreated := version.History[0].Zxid < current.Stat.Czxid
	if aclcheck.IsWorldReadable(current.ACL) || recreated && addsReaders(version.ACL, current.ACL) {
		return fmt.Errorf("%w: version %d of %s is protected, and the current ACL would disclose it: restrict the ACL, or set the value explicitly", tiers.ErrNoAuth,
			version.History[0].Number, path)
	}
	return nil
}

// RecreateACL returns the ACL with which to recreate a deleted znode from one of its earlier
// versions. caller holds the identities of t, as far as they are known. It returns
// [tiers.ErrNoAuth] if the caller may not see the password digests that determine the result.
func RecreateACL(
	ctx context.Context, t tiers.Tier, caller []tiers.Identity, path string, version *tiers.View,
) ([]tiers.ACL, error) {
	log, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantHistory, Fresh: true})
	if err != nil {
		return nil, err
	}
	// Take the ACL from the first deletion that follows the version being restored. Later deletions
	// concern znodes that were recreated at the same path, possibly by other owners.
	for _, r := range slices.Backward(log.History) {
		if !r.Deleted || r.Number < version.History[0].Number {
			continue
		}
		deletion, err := ReadVersion(ctx, t, path, r.Number)
		if err != nil {
			return nil, err
		}
		stored := deletion.ACL
		if aclcheck.IsWorldReadable(stored) && !aclcheck.IsWorldReadable(version.ACL) {
			stored = version.ACL
		}
		if stored, err = requireUnredacted(path, stored); err != nil {
			return nil, err
		}
		return limitToAncestor(ctx, t, caller, path, stored)
	}
	return nil, recreateDenied(path) // The deletion is hidden from the caller.
}

// ParentACL returns the ACL with which to recreate the missing parent at path. If that has no
// history, the ACL is nil, which means derived from the next ancestor.
func ParentACL(
	ctx context.Context, t tiers.Tier, caller []tiers.Identity, path string,
) ([]tiers.ACL, error) {
	log, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantHistory, Fresh: true})
	switch {
	case errors.Is(err, tiers.ErrNoNode), errors.Is(err, tiers.ErrNoHistory),
		errors.Is(err, tiers.ErrContract):
		return nil, nil
	case err != nil:
		return nil, err
	case len(log.History) == 0 || !log.History[0].Deleted:
		return nil, recreateDenied(path)
	}
	deletion, err := ReadVersion(ctx, t, path, log.History[0].Number)
	if err != nil {
		return nil, err
	}
	stored, err := requireUnredacted(path, deletion.ACL)
	if err != nil {
		return nil, err
	}
	return limitToAncestor(ctx, t, caller, path, stored)
}

// MissingParents returns the ancestors of path that do not exist, outermost first. The known set
// avoids repeated reads: the search stops at the first ancestor in it, and adds those that it
// visits.
func MissingParents(
	ctx context.Context, t tiers.Tier, path string, known map[string]bool,
) (missing []string, err error) {
	for up := tiers.ParentPath(path); up != "/" && !known[up]; up = tiers.ParentPath(up) {
		known[up] = true
		_, err := t.Read(ctx, tiers.Query{Path: up, Want: tiers.WantStat, Fresh: true})
		if err == nil || errors.Is(err, tiers.ErrNoAuth) {
			break
		} else if !errors.Is(err, tiers.ErrNoNode) {
			return nil, err
		}
		missing = append(missing, up)
	}
	slices.Reverse(missing)
	return missing, nil
}

// RetireKey prepares the manifest of a chunked large value for a recreated znode, so that the next
// write generates a new encryption key. Other data is returned unchanged. Writers normally replace
// the key when the ACL version changes, but that version restarts at zero when a znode is
// recreated.
func RetireKey(path string, data []byte) []byte {
	m, ok := manifest.Read(path, data)
	if !ok {
		return data
	}
	m.ACL = -1
	return m.Encode(path)
}

// addsReaders reports whether the new ACL grants read access to an identity that the previous ACL
// does not. Redacted digests are compared by user name.
func addsReaders(previous, next []tiers.ACL) bool {
	readers, users := make(map[tiers.Identity]bool), make(map[tiers.Identity]bool)
	for _, e := range previous {
		if e.Perms&tiers.PermRead != 0 {
			readers[e.Who], users[redact(e.Who)] = true, true
		}
	}
	return slices.ContainsFunc(next, func(e tiers.ACL) bool {
		return e.Perms&tiers.PermRead != 0 && !readers[e.Who] && !readers[redact(e.Who)] &&
			!users[e.Who]
	})
}

// redact returns id as members show it to callers without the admin permission.
func redact(id tiers.Identity) tiers.Identity {
	if id.Scheme == "digest" {
		user, _, _ := strings.Cut(id.ID, ":")
		id.ID = user + ":x"
	}
	return id
}

func isRedacted(id tiers.Identity) bool { return id.Scheme == "digest" && id == redact(id) }

func requireUnredacted(path string, acl []tiers.ACL) ([]tiers.ACL, error) {
	for _, e := range acl {
		if isRedacted(e.Who) {
			return nil, recreateDenied(path)
		}
	}
	return acl, nil
}

func recreateDenied(path string) error {
	return fmt.Errorf("%w: recreating %s with its ACL requires the read and admin permissions on the deleted znode", tiers.ErrNoAuth, path)
}
