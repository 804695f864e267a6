package steps

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/tiers"
)

// Create returns the operation that creates a znode that belongs to its creator, such as a value, a
// lock request or a registration. Its ACL is derived from the parent's; see [tiers.InheritOwned].
func Create(path string, data []byte, mode tiers.CreateMode) tiers.Op {
	return tiers.Op{Kind: tiers.OpCreate, Path: path, Data: data, Mode: mode,
		ACL: tiers.OpenACL, Inherit: tiers.InheritOwned}
}

// CreateShared returns the operation that creates a persistent znode that the creator's peers also
// change, such as a counter. Its ACL is derived from the parent's; see [tiers.InheritShared].
func CreateShared(path string, data []byte) tiers.Op {
	op := Create(path, data, tiers.Persistent)
	op.Inherit = tiers.InheritShared
	return op
}

// CreateWithACL is like [Create] for a persistent znode, but uses acl unless it is nil.
func CreateWithACL(path string, data []byte, acl []tiers.ACL) tiers.Op {
	op := Create(path, data, tiers.Persistent)
	if acl != nil {
		op.ACL, op.Inherit = acl, tiers.InheritNone
	}
	return op
}

// WithParents returns the create op with permission to create its missing ancestors, whose ACLs are
// derived as given. The caller must still handle ErrNoNode; see [tiers.AutoCreate].
func WithParents(op tiers.Op, how tiers.Inheritance) tiers.Op {
	op.AutoCreate = tiers.AutoCreate{Levels: depth(Parent(op.Path)), Inherit: how}
	return op
}

// Upsert returns the operation that sets the data of the znode of create, or else applies create
// after [MakeParents]. The caller must still handle ErrNoNode; see [tiers.AutoCreate].
func Upsert(create tiers.Op) tiers.Op {
	return tiers.Op{
		Kind: tiers.OpSetData, Path: create.Path, Data: create.Data, Version: tiers.AnyVersion,
		Mode: create.Mode, TTL: create.TTL,
		AutoCreate: tiers.AutoCreate{Levels: depth(create.Path), Inherit: tiers.InheritOwned},
	}
}

// depth returns the number of components of path, but at most tiers.MaxDepth.
func depth(path string) uint16 {
	if path == "/" {
		return 0
	}
	return uint16(min(strings.Count(path, "/"), tiers.MaxDepth))
}

// MakeAll creates a directory that peers share, such as a lock's queue, as [EnsureShared] does.
func MakeAll(ctx context.Context, t tiers.Tier, path string) error {
	return EnsureShared(ctx, t, path, nil)
}

// MakeImplicit is like [MakeAll], but the znodes that it creates are deleted when they are no
// longer used; see [tiers.Implicit]. The caller must retry if its next create fails with ErrNoNode.
func MakeImplicit(ctx context.Context, t tiers.Tier, path string) error {
	op := CreateShared(path, nil)
	op.Version = tiers.Implicit
	return ensure(ctx, t, op, tiers.InheritShared)
}

// MakeParents creates the missing ancestors of a value with [Create]. Existing znodes require no
// permission.
func MakeParents(ctx context.Context, t tiers.Tier, path string) error {
	return ensureParent(ctx, t, path, Create("", nil, tiers.Persistent))
}

// MakeSharedParents is like [MakeParents], but uses [CreateShared].
func MakeSharedParents(ctx context.Context, t tiers.Tier, path string) error {
	return ensureParent(ctx, t, path, CreateShared("", nil))
}

// EnsureShared creates a znode and its missing ancestors with [CreateShared]. Existing znodes are
// left unchanged and require no permission.
func EnsureShared(ctx context.Context, t tiers.Tier, path string, data []byte) error {
	return ensure(ctx, t, CreateShared(path, data), tiers.InheritShared)
}

// Ensure is like [EnsureShared], but the znode at path gets the given ACL.
func Ensure(ctx context.Context, t tiers.Tier, path string, data []byte, acl []tiers.ACL) error {
	return ensure(ctx, t, CreateWithACL(path, data, acl), tiers.InheritShared)
}

// ensure applies the create op unless its znode exists, after creating missing ancestors.
func ensure(ctx context.Context, t tiers.Tier, op tiers.Op, ancestors tiers.Inheritance) error {
	if op.Path == "/" {
		return nil
	}
	op = WithParents(op, ancestors)
	op.AutoCreate.Implicit = op.Version == tiers.Implicit
	for {
		err := Apply(ctx, t, op)
		if !errors.Is(err, tiers.ErrNoNode) {
			return IgnoreExisting(ctx, t, op.Path, err)
		}
		ancestor := Create("", nil, tiers.Persistent)
		ancestor.Inherit, ancestor.Version = ancestors, op.Version
		if err := ensureParent(ctx, t, op.Path, ancestor); err != nil {
			return err
		}
	}
}

// placeholderDelay covers the time in which the leader creates a placeholder; see ensureParent.
const placeholderDelay = 500 * time.Millisecond

// ensureParent creates the missing ancestors of path. The op ancestor is their template.
//
// An existing parent usually implies that all ancestors exist, but an eventual route does not need
// those of its prefix. A strong route below it does, because the replicated tree holds a
// placeholder for the eventual parent; see package routing. The leader creates that placeholder
// soon after the nearest strong ancestor exists.
func ensureParent(ctx context.Context, t tiers.Tier, path string, ancestor tiers.Op) error {
	isReplicated := func(path string) bool { return t.Contract(path).ReplicatedZxids }
	ancestor.Path = Parent(path)
	err := ensure(ctx, t, ancestor, ancestor.Inherit)
	if err != nil || !isReplicated(path) || isReplicated(ancestor.Path) {
		return err
	}

	for ancestor.Path != "/" && !isReplicated(ancestor.Path) {
		ancestor.Path = Parent(ancestor.Path)
	}
	if ancestor.Path == "/" {
		return nil
	}
	v, err := t.Read(ctx, tiers.Query{Path: ancestor.Path, Want: tiers.WantStat, Fresh: true})
	switch {
	case errors.Is(err, tiers.ErrNoAuth): // only an existing znode can deny a read
		return nil
	case err == nil && v.Stat.EphemeralOwner != 0:
		return &tiers.OpError{Op: "create", Path: path,
			Err: fmt.Errorf("its ancestor is %s: %w", ancestor.Path, tiers.ErrEphemeral)}
	case !errors.Is(err, tiers.ErrNoNode):
		return err
	}
	if err := ensure(ctx, t, ancestor, ancestor.Inherit); err != nil {
		return err
	}
	return retry.Sleep(ctx, placeholderDelay)
}

// IgnoreExisting filters the error of creating path: it returns nil if the znode already exists.
// As in ZooKeeper, a create checks the parent's ACL first, so ErrNoAuth can mask ErrNodeExists.
func IgnoreExisting(ctx context.Context, t tiers.Tier, path string, createErr error) error {
	if errors.Is(createErr, tiers.ErrNodeExists) {
		return nil
	}
	if !errors.Is(createErr, tiers.ErrNoAuth) {
		return createErr
	}
	_, err := t.Read(ctx, tiers.Query{Path: path, Want: tiers.WantStat, Fresh: true})
	switch {
	case errors.Is(err, tiers.ErrNoNode):
		return createErr
	case errors.Is(err, tiers.ErrNoAuth): // only an existing znode can deny a read
		return nil
	}
	return err
}
