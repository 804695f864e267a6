package data

import (
	"context"
	"errors"
	"fmt"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
)

// MissingOK makes [Delete] and [Txn.Delete] succeed if the znode does not exist. Their conditions
// then apply only to a znode that exists. In a transaction, a missing znode costs two more requests.
func MissingOK() Option { return func(o *options) { o.missingOK = true } }

// Delete deletes the znode at path. It fails with tiers.ErrNoNode if the znode does not exist, unless
// [MissingOK] is given. With [Recursive], it first deletes all descendants. A recursive delete is
// not atomic: readers can see a partially deleted subtree, and an error can leave one behind.
//
// Delete accepts the conditions [IfVersion], [IfMzxid] and [IfCzxid]. With Recursive, it checks
// them before it deletes any descendant, and again when it deletes the znode at path.
func Delete(ctx context.Context, t Tree, path string, opts ...Option) error {
	const what = "delete"
	tier, o := t.Tier(), optionsOf(path, opts...)
	if err := o.validate(what, deleteOptions|acceptsRecursive); err != nil {
		return err
	}
	_, err := atCurrentLevel(ctx, tier, path, func() (tiers.Result, error) {
		return deleteIf(ctx, tier, o.condition)
	})
	switch {
	case errors.Is(err, tiers.ErrNoNode) && o.missingOK:
		return nil
	case errors.Is(err, tiers.ErrNotEmpty) && o.recursive:
		if err = deleteAll(ctx, tier, o.condition); errors.Is(err, tiers.ErrBadArguments) {
			err = fmt.Errorf("%w: route roots cannot be deleted, so the subtree may be partly deleted: remove the route, and retry", err)
		}
	case errors.Is(err, tiers.ErrBadArguments):
		err = fmt.Errorf("%w: route roots and reserved znodes cannot be deleted: delete the children instead", tiers.ErrBadArguments)
	}
	if err != nil {
		return opError(what, path, err)
	}
	return nil
}

// deleteIf deletes the znode that c refers to, provided that c holds.
func deleteIf(ctx context.Context, t tiers.Tier, c condition) (tiers.Result, error) {
	return do(ctx, t, tiers.Op{Kind: tiers.OpDelete, Path: c.path, Version: c.version}, c.checks()...)
}

func deletion(path string) tiers.Op {
	return tiers.Op{Kind: tiers.OpDelete, Path: path, Version: tiers.AnyVersion}
}

const (
	// deleteBatchSize is the maximum number of deletions in flight.
	deleteBatchSize = 256
	// maxDeletePasses limits the attempts to empty a znode while other clients create children in
	// it.
	maxDeletePasses = 10
)

// deleteAll deletes a znode and its descendants, depth first. It holds one child list per tree
// level in memory.
func deleteAll(ctx context.Context, t tiers.Tier, c condition) error {
	path := c.path
	for range maxDeletePasses {
		if err := deleteBelow(ctx, t, path); err != nil {
			return err
		}
		_, err := deleteIf(ctx, t, c)
		if errors.Is(err, tiers.ErrNoNode) { // a container znode is deleted with its last child
			return nil
		}
		if !errors.Is(err, tiers.ErrNotEmpty) {
			return err
		}
	}
	return &tiers.OpError{Op: "delete", Path: path, Err: fmt.Errorf(
		"%w: other clients keep creating children: stop them and retry", tiers.ErrNotEmpty)}
}

// deleteBelow deletes all descendants of path.
func deleteBelow(ctx context.Context, t tiers.Tier, path string) error {
	v, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantChildren, Fresh: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return nil
	} else if err != nil {
		return err
	}
	for names := v.Children; len(names) > 0; {
		some := names[:min(len(names), deleteBatchSize)]
		names = names[len(some):]
		parents, err := deleteLeaves(ctx, t, path, some)
		if err != nil {
			return err
		}
		for _, name := range parents {
			if err := deleteAll(ctx, t, optionsOf(join(path, name)).condition); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteLeaves deletes the named children that are leaves, and returns the names of those that have
// children of their own.
func deleteLeaves(
	ctx context.Context, t tiers.Tier, path string, names []string,
) (parents []string, err error) {
	if err := ctxerr.Of(ctx); err != nil {
		return nil, err
	}
	sent := make([]*tiers.Pending, len(names))
	for i, name := range names {
		txn := tiers.Txn{Ops: []tiers.Op{deletion(join(path, name))}}
		sent[i] = t.Submit(context.WithoutCancel(ctx), txn) // Wait handles cancellation
	}
	for i, p := range sent {
		switch _, e := p.Wait(ctx); {
		case errors.Is(e, tiers.ErrNotEmpty):
			parents = append(parents, names[i])
		case e != nil && !errors.Is(e, tiers.ErrNoNode) && err == nil:
			err = e
		}
	}
	return parents, err
}

func join(parent, name string) string {
	if parent == "/" {
		return "/" + name
	}
	return parent + "/" + name
}
