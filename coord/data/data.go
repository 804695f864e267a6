package data

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/coord/internal/steps"
	"github.com/strata-coord/strata/tiers"
)

// Tree is what this package needs of a *coord.Node.
type Tree tiers.Provider

// Get returns the znode's value, which the caller may change, and its Stat.
func Get(ctx context.Context, t Tree, path string) ([]byte, tiers.Stat, error) {
	v, err := read(ctx, t, "get", tiers.Query{Path: path, Want: tiers.WantData})
	if _, is := large.Size(path, v.Data); is {
		return getLarge(ctx, t, path, v)
	}
	return bytes.Clone(v.Data), v.Stat, err
}

// Stat returns the znode's Stat. That it does not exist is a tiers.ErrNoNode.
func Stat(ctx context.Context, t Tree, path string) (tiers.Stat, error) {
	v, err := read(ctx, t, "stat", tiers.Query{Path: path, Want: tiers.WantStat})
	if int(v.Stat.DataLength) == large.ManifestSize {
		// Who may not read it is told no other length.
		if w, err := t.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData}); err == nil {
			v.Stat = statOf(path, &w)
		}
	}
	return v.Stat, err
}

// Children returns the names of the znodes one level below path, sorted.
func Children(ctx context.Context, t Tree, path string) ([]string, error) {
	v, err := read(ctx, t, "children of", tiers.Query{Path: path, Want: tiers.WantChildren})
	return slices.Clone(v.Children), err
}

func read(ctx context.Context, t Tree, what string, q tiers.Query) (tiers.View, error) {
	if err := check(what, q.Path); err != nil {
		return tiers.View{}, err
	}
	v, err := t.Tier().Read(ctx, q)
	if err != nil {
		return tiers.View{}, failure(what, q.Path, err)
	}
	return v, nil
}

// Condition is what a Put depends on. A tier that can't check it refuses: eventual routes have no
// versions to compare.
type Condition func(*condition)

type condition struct {
	version int32
	missing bool
}

// IfVersion is for a Put that replaces what the caller has read: Stat.Version of its Get. Errors:
// tiers.ErrBadVersion, or tiers.ErrNoNode if the znode is gone.
func IfVersion(version int32) Condition {
	return func(c *condition) { *c = condition{version: version} }
}

// IfMissing is for a Put that only creates. Error: tiers.ErrNodeExists.
func IfMissing() Condition {
	return func(c *condition) { *c = condition{version: tiers.AnyVersion, missing: true} }
}

// Put sets the znode's value. It creates the znode and its parents when they are missing, as
// persistent ones that everybody may read and change. The Stat is that of the znode after it. Of
// several conditions, the last one counts.
//
// A value that is too large for one txn, which takes 4 MiB or coord.Config.MaxTxn, is written in
// pieces: see package large. That needs a strong or readonly route, and may take a while:
// [WithProgress] tells how far it is.
func Put(
	ctx context.Context, t Tree, path string, value []byte, only ...Condition,
) (tiers.Stat, error) {
	if err := check("put", path); err != nil {
		return tiers.Stat{}, err
	}
	c := condition{version: tiers.AnyVersion}
	for _, f := range only {
		f(&c)
	}
	stat, err := put(ctx, t.Tier(), path, bytes.Clone(value), c)
	if errors.Is(err, tiers.ErrTooLarge) {
		stat, err = putLarge(ctx, t.Tier(), path, value, c, err)
	}
	if err != nil {
		return tiers.Stat{}, failure("put", path, err)
	}
	return stat, nil
}

func put(
	ctx context.Context, t tiers.Tier, path string, value []byte, c condition,
) (tiers.Stat, error) {
	set := tiers.Op{Kind: tiers.OpSetData, Path: path, Data: value, Version: c.version}
	create := tiers.Op{Kind: tiers.OpCreate, Path: path, Data: value, Mode: tiers.Persistent,
		ACL: tiers.OpenACL}
	for {
		if !c.missing {
			stat, err := do(ctx, t, set)
			if !errors.Is(err, tiers.ErrNoNode) || c.version != tiers.AnyVersion {
				return stat, err
			}
		}
		stat, err := do(ctx, t, create)
		switch {
		case errors.Is(err, tiers.ErrNoNode):
			if err := steps.MakeAll(ctx, t, steps.Parent(path)); err != nil {
				return tiers.Stat{}, err
			}
		case errors.Is(err, tiers.ErrNodeExists) && !c.missing: // made by somebody else since
		default:
			return stat, err
		}
	}
}

// do applies one op.
func do(ctx context.Context, t tiers.Tier, op tiers.Op) (tiers.Stat, error) {
	r, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{op}})
	if err != nil {
		return tiers.Stat{}, err
	}
	return r.Results[0].Stat, nil
}

// check refuses what can't be the path of a znode.
func check(what, path string) error {
	if tiers.ValidPath(path) {
		return nil
	}
	return &tiers.OpError{Op: what, Path: path, Err: fmt.Errorf(
		"%w: want a path like /config/limits, with a slash before each name and none at the end",
		tiers.ErrBadArguments)}
}

// failure says what was tried on which path, and what to do where the caller can do something.
func failure(what, path string, err error) error {
	var inner *tiers.OpError
	if errors.As(err, &inner) && inner.Path == path {
		err = inner.Err
	}
	for _, h := range hints {
		if errors.Is(err, h.of) {
			err = fmt.Errorf("%w: %s", err, h.do)
			break
		}
	}
	return &tiers.OpError{Op: what, Path: path, Err: err}
}

// hints say what to do about errors.
var hints = []struct {
	of error
	do string
}{
	{tiers.ErrBadVersion, "somebody else has changed it: read it again, and decide anew"},
	{tiers.ErrUnknownOutcome, "read it to see whether it applies"},
}
