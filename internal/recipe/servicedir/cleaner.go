package servicedir

import (
	"context"
	"errors"

	"github.com/strata-coord/strata/tiers"
)

// Cleaner deletes the znodes of services that have no instances, if Create made them and their data
// and ACL are unchanged. Container znodes cannot express these conditions.
type Cleaner struct {
	Tier tiers.Tier
	// InUse reports whether the empty service at dir must be kept, because discovery clients still
	// use instances whose registrations have disappeared.
	InUse func(ctx context.Context, dir string) (bool, error)

	empty map[string]tiers.Stat // services that were empty in the previous pass
}

// Reset forgets which services were empty at the previous call of Clean.
func (c *Cleaner) Reset() { c.empty = nil }

// Clean deletes the services that have been empty and unchanged since the previous call. An error
// for one service does not stop the pass.
func (c *Cleaner) Clean(ctx context.Context) error {
	previous := c.empty
	c.empty = make(map[string]tiers.Stat)
	return c.cleanChildren(ctx, Root, previous)
}

func (c *Cleaner) cleanChildren(
	ctx context.Context, dir string, previous map[string]tiers.Stat,
) error {
	v, err := c.read(ctx, dir, tiers.WantChildren)
	for _, name := range v.Children {
		if dir != Root && !MayBeNested(name) {
			continue
		}
		if childErr := c.clean(ctx, dir+"/"+name, previous); err == nil {
			err = childErr
		}
	}
	return err
}

func (c *Cleaner) clean(ctx context.Context, dir string, previous map[string]tiers.Stat) error {
	v, err := c.read(ctx, dir, tiers.WantData)
	switch {
	case err != nil:
		return err
	case v.Stat.NumChildren > 0:
		return c.cleanChildren(ctx, dir, previous)
	case !HasMarker(v.Data) || v.Stat.Version != 0 || v.Stat.Aversion != 0:
		return nil
	}
	c.empty[dir] = v.Stat
	if stat, ok := previous[dir]; !ok || stat != v.Stat {
		return nil
	}
	if inUse, err := c.InUse(ctx, dir); err != nil || inUse {
		return err
	}
	op := tiers.Op{Kind: tiers.OpDelete, Path: dir, Version: tiers.AnyVersion}
	if c.Tier.Contract(dir).Conditional {
		op.Version = v.Stat.Version
	}
	_, err = tiers.Do(ctx, c.Tier, tiers.Txn{Ops: []tiers.Op{op}})
	if errors.Is(err, tiers.ErrNoNode) || errors.Is(err, tiers.ErrNotEmpty) ||
		errors.Is(err, tiers.ErrBadVersion) {
		return nil
	}
	return err
}

// read queries a znode. If the znode does not exist, it returns an empty view instead of an error.
func (c *Cleaner) read(ctx context.Context, path string, want tiers.Want) (tiers.View, error) {
	v, err := c.Tier.Read(ctx, tiers.Query{Path: path, Want: want, Prefix: true})
	if errors.Is(err, tiers.ErrNoNode) {
		return tiers.View{}, nil
	}
	return v, err
}
