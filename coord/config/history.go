package config

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/internal/recipe/versions"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Log returns the retained versions of path, newest first. The first entry is the current version
// or the deletion of the znode. A version is listed only if both its ACL at the time and the
// znode's current ACL allow the given identities to read it. If the znode is deleted, the ACL of
// its nearest ancestor must allow that too. Large versions whose chunks were garbage-collected are
// omitted. With only the create permission on that ancestor, the deletion is listed without data.
//
// Log fails with tiers.ErrNoHistory if the route keeps no history, strata.ErrContract on an
// eventual route, and strata.ErrNoNode if the path is unknown.
func Log(
	ctx context.Context, node Node, path string, as ...tiers.Identity,
) ([]tiers.Revision, error) {
	v, err := versions.ReadLatest(ctx, node, tiers.Query{Path: path, Want: tiers.WantHistory, Caller: as})
	if err != nil {
		return nil, err
	}
	collected := make([]bool, len(v.History))
	// If it is unknown whether a large version's chunks still exist, for example without a quorum,
	// the version stays listed.
	_ = steps.Each(len(v.History), func(i int) error {
		r := &v.History[i]
		if r.Size != large.ManifestSize || r.Deleted {
			return nil
		}
		w, _ := versions.Read(ctx, node, path, r.Number, as)
		if size, is := large.Size(path, w.Data); is {
			r.Size = int(size)
			collected[i] = i > 0 &&
				errors.Is(large.Check(ctx, node.Tier(), path, w.Data), large.ErrGone)
		}
		return nil
	})
	var retained []tiers.Revision
	for i, r := range v.History {
		if !collected[i] {
			retained = append(retained, r)
		}
	}
	return retained, nil
}

// At returns the data and metadata of one version of path. The caller must not modify the data. At
// returns the same errors as [Log], and tiers.ErrNoRevision if the version is not retained.
func At(
	ctx context.Context, node Node, path string, number int64, as ...tiers.Identity,
) ([]byte, tiers.Revision, error) {
	v, err := versions.Read(ctx, node, path, number, as)
	if err != nil {
		return nil, tiers.Revision{}, err
	}
	r := v.History[0]
	data, err := readFullValue(ctx, node, path, v.Data)
	if err != nil {
		return nil, tiers.Revision{}, err
	}
	r.Size = len(data)
	return data, r, nil
}

// readFullValue returns the value of a version, fetching its chunks if data is a large-value
// manifest.
func readFullValue(ctx context.Context, node Node, path string, data []byte) ([]byte, error) {
	data, err := large.Read(ctx, node.Tier(), path, data, nil)
	return data, versions.ChunkError(path, err)
}

// Put unconditionally sets the value of the znode at path, and stores the message in its version
// history. It creates the znode and its parents if they are missing. The write is authorized with
// the given identities.
func Put(
	ctx context.Context, node Node, path string, value []byte, message string, as ...tiers.Identity,
) (tiers.Stat, error) {
	t := &writer{node.Tier(), message, as}
	set := steps.Set(path, slices.Clone(value))
	for {
		r, err := t.do(ctx, set)
		if errors.Is(err, tiers.ErrNoNode) {
			r, err = t.create(ctx, path, set.Data, t.own())
		}
		switch {
		case errors.Is(err, tiers.ErrNodeExists): // created concurrently; retry the update
		case err != nil:
			return tiers.Stat{}, err
		default:
			return r.Results[0].Stat, nil
		}
	}
}

// Rollback writes the data of an earlier version as a new version, and returns the new number. An
// existing znode keeps its ACL. A deleted znode and its parents are recreated with the ACLs that
// they had, without the permissions that their nearest existing ancestor does not grant. Rollback
// overwrites concurrent changes; [RollbackIf] does not.
//
// Errors: those of At; strata.ErrBadArguments for the current version or a deletion;
// strata.ErrNoAuth if the caller may not restore an ACL, or if the current ACL would disclose a
// protected version.
//
// Readers that were added to the original znode's ACL do not block a rollback, because only its
// administrators can add them. If a znode was made world-readable before it was deleted, the ACL of
// the restored version takes the place of its last ACL. If that ACL and the ancestor have no
// permission in common, only a super user can access the recreated znode.
//
// Additional readers of a recreated znode do block the rollback to a protected version, because
// any client with access to the parent could have recreated it.
func Rollback(
	ctx context.Context, node Node, path string, number int64, message string,
	as ...tiers.Identity,
) (int64, error) {
	return rollback(ctx, node, path, number, nil, message, as)
}

func rollback(
	ctx context.Context, node Node, path string, number int64, seen *int64, message string,
	as []tiers.Identity,
) (int64, error) {
	old, err := versions.Read(ctx, node, path, number, as)
	switch {
	case err != nil:
		return 0, err
	case old.History[0].Deleted:
		return 0, fmt.Errorf("%w: version %d of %s is a deletion: delete the znode, or choose another version", tiers.ErrBadArguments, number, path)
	}
	if old.Data, err = readFullValue(ctx, node, path, old.Data); err != nil {
		return 0, err
	}

	if message == "" {
		message = fmt.Sprintf("rollback to version %d", number)
	}
	t := &writer{node.Tier(), message, as}
	var attempts retry.Attempts
	for {
		now, err := versions.ReadLatest(ctx, node, versions.Newest(path, as...))
		if err != nil {
			return 0, attempts.Explain(ctx, err)
		}
		last := now.History[0]
		if seen != nil && *seen != last.Number {
			return 0, &ChangedError{Path: path, Seen: *seen, Is: last}
		}
		deleted := now.Stat == tiers.Stat{} // last.Deleted is false if the deletion is hidden.
		if last.Number == number && !deleted {
			return 0, fmt.Errorf("%w: version %d of %s is already the current version",
				tiers.ErrBadArguments, number, path)
		}

		if deleted {
			err = t.recreate(ctx, path, &old)
		} else if err = revert.CheckOverwrite(ctx, t.asCaller(), path, &old); err == nil {
			_, err = t.do(ctx, tiers.Op{Kind: tiers.OpSetData, Path: path, Data: old.Data,
				Version: now.Stat.Version}, steps.Unchanged(path, &now.Stat))
		}
		switch {
		case err == nil:
			return last.Number + 1, nil
		case errors.Is(err, tiers.ErrBadVersion), errors.Is(err, tiers.ErrNoNode),
			errors.Is(err, tiers.ErrNodeExists): // lost a race with another writer; retry
		default:
			return 0, attempts.Explain(ctx, err)
		}
		if err := attempts.Wait(ctx, retry.ErrConflict); err != nil {
			return 0, fmt.Errorf("roll back %s: %w", path, err)
		}
	}
}

// writer writes configuration values with the caller's ACL identities, and stores a message in
// their version history.
type writer struct {
	tier    tiers.Tier
	message string
	as      []tiers.Identity
}

// do applies op, together with the given checks where they are supported.
func (w *writer) do(ctx context.Context, op tiers.Op, checks ...tiers.Op) (tiers.Receipt, error) {
	return steps.PreferChecks(checks, func(checks []tiers.Op) (tiers.Receipt, error) {
		return w.doIf(ctx, checks, op)
	})
}

// doIf applies op if the checks hold. It writes a value in chunks if necessary.
func (w *writer) doIf(ctx context.Context, checks []tiers.Op, op tiers.Op) (tiers.Receipt, error) {
	r, err := steps.DoIf(ctx, w.tier, checks,
		tiers.Txn{Caller: w.as, Ops: []tiers.Op{op}, Note: w.message})
	if !errors.Is(err, tiers.ErrTooLarge) {
		return r, err
	}
	list := op.ACL
	if list == nil || op.Inherit != tiers.InheritNone {
		list = w.own()
	}
	stat, err := large.Put(ctx, w.tier, large.Write{
		Path: op.Path, Value: op.Data, Version: op.Version, Missing: op.Kind == tiers.OpCreate,
		Checks: checks, ACL: list, Caller: w.as, Note: w.message, Refused: err,
	})
	return tiers.Receipt{Results: []tiers.Result{{Stat: stat}}}, err
}

// own returns the ACL for a znode that the writer creates, or nil to derive it.
func (w *writer) own() []tiers.ACL { return revert.CreatorACL(w.as) }

// asCaller returns the tier with the writer's identities.
func (w *writer) asCaller() tiers.Tier { return tiers.As(w.tier, w.as...) }

func (w *writer) create(
	ctx context.Context, path string, data []byte, list []tiers.ACL,
) (tiers.Receipt, error) {
	if err := steps.MakeParents(ctx, w.asCaller(), path); err != nil {
		return tiers.Receipt{}, err
	}
	return w.do(ctx, steps.CreateWithACL(path, data, list))
}

// recreate restores a deleted znode from an earlier version, along with its missing parents.
func (w *writer) recreate(ctx context.Context, path string, old *tiers.View) error {
	t := w.asCaller()
	acl, err := revert.RecreateACL(ctx, t, w.as, path, old)
	if err != nil {
		return err
	}
	parents, err := revert.MissingParents(ctx, t, path, make(map[string]bool))
	if err != nil {
		return err
	}
	for _, parent := range parents {
		parentACL, err := revert.ParentACL(ctx, t, w.as, parent)
		if err != nil {
			return err
		}
		if _, err := w.do(ctx, steps.CreateWithACL(parent, nil, parentACL)); err != nil {
			return err
		}
	}
	_, err = w.do(ctx, tiers.Op{Kind: tiers.OpCreate, Path: path, Data: old.Data, ACL: acl})
	return err
}
