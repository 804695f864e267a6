package config

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/revert"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
)

// writer writes configuration values with the caller's ACL identities, and stores a message in
// their version history. It refuses a znode that has a TTL.
type writer struct {
	tier    tiers.Tier
	message string
	as      []tiers.Identity
	acl     []tiers.ACL // for a znode that the writer creates; if nil, it is derived
	// permanent is the Czxid of a znode that is known to have no TTL, or 0. The writers of a Value
	// share it, so that an agent sends the check to its member only once for each znode.
	permanent *atomic.Int64
}

func newWriter(node Node, message string, as []tiers.Identity) *writer {
	return &writer{node.Tier(), message, as, revert.CreatorACL(as), new(atomic.Int64)}
}

// put sets the data of the znode at path. It creates the znode and its parents if they are missing.
func (w *writer) put(ctx context.Context, path string, data []byte) (tiers.Stat, error) {
	for fresh := false; ; fresh = true {
		stat, err := w.set(ctx, path, data, fresh)
		if errors.Is(err, tiers.ErrNoNode) {
			stat, err = w.create(ctx, path, data)
		}
		if !steps.IsConflict(err) || errors.Is(err, tiers.ErrNoNode) {
			return stat, err
		}
		// The znode is not the one that was checked, or was created concurrently, so update it.
	}
}

// set sets the data of the existing znode at path. It fails with tiers.ErrBadVersion if it has
// checked another znode for a TTL; the caller must then retry with fresh.
func (w *writer) set(ctx context.Context, path string, data []byte, fresh bool) (_ tiers.Stat, err error) {
	czxid := tiers.Zxid(w.permanent.Load())
	guard := []tiers.Op{steps.SameZnode(path, czxid)}
	if czxid == 0 || fresh || !w.tier.Contract(path).ExtendedOps {
		if guard, err = w.refuseTTL(ctx, path, fresh); err != nil {
			return tiers.Stat{}, err
		}
	}

	stat, err := w.do(ctx, steps.Set(path, data), guard...)
	failed, ok := errors.AsType[*tiers.OpError](err)
	switch {
	case !ok || failed.Op != tiers.OpCheckCzxid.String():
	case errors.Is(err, tiers.ErrNoAuth): // the guard needs read permission, but the write does not
		return w.do(ctx, steps.Set(path, data))
	case err == error(failed): //nolint:errorlint // wrappers must not be dropped
		// Errors of a whole transaction name its first operation.
		err = &tiers.OpError{Op: tiers.OpSetData.String(), Path: path, Err: failed.Err}
	}
	return stat, err
}

// refuseTTL calls steps.RefuseTTL, and remembers the znode that it accepts.
func (w *writer) refuseTTL(ctx context.Context, path string, fresh bool) ([]tiers.Op, error) {
	guard, err := steps.RefuseTTL(ctx, w.asCaller(), path, fresh)
	if guard != nil {
		w.permanent.Store(int64(guard[0].AsOf))
	}
	return guard, err
}

// replace sets the data of the znode at path, unless it has changed since old was read.
func (w *writer) replace(
	ctx context.Context, path string, data []byte, old *tiers.Stat,
) (tiers.Stat, error) {
	if old.Czxid != tiers.Zxid(w.permanent.Load()) {
		// The read of old has brought the replica up to date, and its check replaces the guard.
		if _, err := w.refuseTTL(ctx, path, false); err != nil {
			return tiers.Stat{}, err
		}
	}
	op := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: data, Version: old.Version}
	return w.do(ctx, op, steps.Unchanged(path, old))
}

// do applies op, together with the given checks where they are supported.
func (w *writer) do(ctx context.Context, op tiers.Op, checks ...tiers.Op) (tiers.Stat, error) {
	return steps.PreferChecks(checks, func(checks []tiers.Op) (tiers.Stat, error) {
		return w.doIf(ctx, checks, op)
	})
}

// doIf applies op if the checks hold. It writes a value in chunks if necessary.
func (w *writer) doIf(ctx context.Context, checks []tiers.Op, op tiers.Op) (tiers.Stat, error) {
	r, err := steps.DoIf(ctx, w.tier, checks,
		tiers.Txn{Caller: w.as, Ops: []tiers.Op{op}, Note: w.message})
	if err == nil {
		return r.Results[0].Stat, nil
	} else if !errors.Is(err, tiers.ErrTooLarge) {
		return tiers.Stat{}, err
	}
	list := op.ACL
	if list == nil || op.Inherit != tiers.InheritNone {
		list = w.acl
	}
	return large.Put(ctx, w.tier, large.Write{
		Path: op.Path, Value: op.Data, Version: op.Version, Missing: op.Kind == tiers.OpCreate,
		Checks: checks, ACL: list, Caller: w.as, Note: w.message, Refused: err,
	})
}

// asCaller returns the tier with the writer's identities.
func (w *writer) asCaller() tiers.Tier { return tiers.As(w.tier, w.as...) }

// create creates the znode at path and its missing parents.
func (w *writer) create(ctx context.Context, path string, data []byte) (tiers.Stat, error) {
	// Only the refusal of a large value makes room, so try it even if its parents do not fit.
	parentErr := steps.MakeParents(ctx, w.asCaller(), path)
	if parentErr != nil && !errors.Is(parentErr, tiers.ErrNoSpace) {
		return tiers.Stat{}, parentErr
	}
	stat, err := w.do(ctx, steps.CreateWithACL(path, data, w.acl))
	if parentErr != nil && errors.Is(err, tiers.ErrNoNode) {
		err = parentErr
	}
	return stat, err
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
