package subtree

import (
	"context"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/internal/recipe/steps"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// write applies one change.
func (r *restorer) write(ctx context.Context, c *change) error {
	if c.store == eventualStore {
		return r.writeEventual(c)
	}
	if c.large != nil && c.writesData() {
		if err := r.uploadChunks(ctx, c.saved.Path, c.large); err != nil {
			return err
		}
	}
	ops, err := r.opsWithParents(ctx, c)
	if err != nil {
		return err
	}
	return r.submit(ctx, ops...)
}

// opsWithParents is like ops, but first creates the ancestors that were deleted during the restore.
// The cleanup deletes a container that has no child yet, and could do so again between two
// transactions.
func (r *restorer) opsWithParents(ctx context.Context, c *change) ([]tiers.Op, error) {
	parent := r.archive.parent(c.entry)
	if c.store != replicatedStore || parent == nil || !r.isMissing(parent.path) {
		return r.ops(c), nil
	}
	above, err := r.compare(ctx, parent)
	if err != nil {
		return nil, err
	}
	parent.blocked = above.blocks()
	if above.action != api.SubtreeCreate {
		return r.ops(c), nil
	}
	ops, err := r.opsWithParents(ctx, above)
	return append(ops, r.ops(c)...), err
}

// writeEventual uses the importer, because eventual routes accept no conditional writes.
func (r *restorer) writeEventual(c *change) error {
	if err := r.CheckRoutes(); err != nil {
		return err
	}
	z := c.saved
	restored := eventual.Imported{
		Path: z.Path, Data: z.Data, ACL: z.ACL, Container: z.Container, TTL: z.TTL,
		Stat: tiers.Stat{
			Ctime: z.Stat.Ctime, Mtime: max(time.Now().UnixMilli(), z.Stat.Ctime),
			Version: z.Stat.Version, Aversion: z.Stat.Aversion,
		},
	}
	var seen tiers.Stat
	if c.live != nil {
		seen = c.live.Stat
	}
	return r.Eventual.Importer().RestoreIf(&restored, seen)
}

// ops returns the operations that apply c atomically. The chunks of a large value must exist.
func (r *restorer) ops(c *change) (ops []tiers.Op) {
	if c.large != nil && c.writesData() {
		// A writer reuses a value's key while the znode's ACL version equals the manifest's.
		// Versions start again after a delete, so use one that never matches: clients that have
		// lost their access may know this key.
		m := *c.large
		m.ACL = -1
		c.saved.Data = m.Encode(c.saved.Path)
		ops = large.Needs(c.saved.Path, c.saved.Data)
	}
	switch contract := r.Tier.Contract(c.saved.Path); c.action {
	case api.SubtreeCreate:
		ops = append(ops, createOps(c, &contract)...)
	case api.SubtreeOverwrite:
		ops = append(ops, overwriteOps(c, &contract)...)
	default:
	}
	if c.counter != 0 {
		ops = append(ops, tiers.Op{Kind: strong.OpRaiseCounter, Path: c.saved.Path, Version: c.counter})
	}
	return ops
}

func createOps(c *change, contract *tiers.Contract) []tiers.Op {
	z := c.saved
	create := tiers.Op{Kind: tiers.OpCreate, Path: z.Path, Data: z.Data, ACL: z.ACL}
	if contract.ACLs && slices.Equal(z.ACL, tiers.OpenACL) {
		// Keep ACL inheritance from replacing the saved ACL. It applies only to a list that equals
		// OpenACL, and the tier removes the duplicate entry afterwards. A create has no option for
		// this. Setting the ACL in a second operation would hide the create event from the znode's
		// readers, and its ACL version would exempt a container from the cleanup.
		create.ACL = slices.Repeat(tiers.OpenACL, 2)
	}
	switch {
	case z.Container:
		create.Mode = tiers.Container
	case z.TTL != 0:
		create.Mode, create.TTL = tiers.PersistentTTL, z.TTL
	case z.Implicit:
		create.Version = tiers.Implicit
	}
	// The cleanup keeps a directory whose ACL was changed after its creation, so repeat the change.
	if c.store == replicatedStore && z.Stat.Aversion != 0 {
		return []tiers.Op{create, {Kind: tiers.OpSetACL, Path: z.Path, ACL: z.ACL}}
	}
	return []tiers.Op{create}
}

// overwriteOps sets the ACL first, because a watch event carries the new value to the clients that
// the ACL admits at that point of the transaction.
func overwriteOps(c *change, contract *tiers.Contract) (ops []tiers.Op) {
	z, stat := c.saved, c.live.Stat
	if c.store == replicatedStore {
		ops = append(ops, steps.Unchanged(z.Path, &stat))
	}
	if !contract.Conditional {
		stat.Version, stat.Aversion = tiers.AnyVersion, tiers.AnyVersion
	}
	if c.aclDiffers {
		ops = append(ops,
			tiers.Op{Kind: tiers.OpSetACL, Path: z.Path, ACL: z.ACL, Version: stat.Aversion})
	}
	if c.dataDiffers {
		set := tiers.Op{Kind: tiers.OpSetData, Path: z.Path, Data: z.Data, Version: stat.Version}
		if z.TTL != 0 { // the value must not expire by the TTL of the one that it replaces
			set.Mode, set.TTL = tiers.PersistentTTL, z.TTL
		}
		ops = append(ops, set)
	}
	return ops
}
