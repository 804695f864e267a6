package tiers

import (
	"context"
	"slices"
	"strings"
)

// A mount point is a child of its parent, although the parent's tree does not store it. That tree
// may also store a znode of the same name, which the mount point hides: one that a route change has
// left behind, or the ancestor of a route that leads back to the tree. The router corrects each
// result that describes the parent, so that the name is listed and counted exactly once. The stored
// Stats, and with them the trees' feeds and digests, stay as they are.

// mountMerger returns a function that adds the mount points directly below q.Path to the child list
// and the child count of q's result. It returns nil if there are none. The function reads no tier,
// so it may run in any callback.
func (r *table) mountMerger(ctx context.Context, q *Query) func(*View) {
	if q.Want == WantParts {
		return r.partsMerger(ctx, q.Parts)
	}
	names := r.mounts(q.Path)
	if len(names) == 0 || q.Want == WantNothing || q.Want == WantEphemerals ||
		q.Want == WantLosses || q.Want == WantChanges {
		return nil
	}
	if q.Want == WantChildren && q.Contender == "" {
		return func(v *View) {
			v.Children = mergeNames(v.Children, names)
			v.Stat.NumChildren = int32(len(v.Children))
		}
	}
	want, added := q.Want, r.uncountedMounts(ctx, q.Path)
	return func(v *View) {
		if want == WantChildren { // the list may be incomplete, so its length is not the count
			v.Children = mergeNames(v.Children, names)
		}
		deleted := (want == WantHistory || want == WantRevision) && v.Stat == Stat{}
		if !deleted {
			v.Stat.NumChildren += added
		}
	}
}

// mergeNames returns the sorted union of two lists, and modifies neither.
func mergeNames(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

func (r *table) partsMerger(ctx context.Context, parts []Part) func(*View) {
	mergers := make([]func(*View), len(parts))
	for i, p := range parts {
		mergers[i] = r.mountMerger(ctx, &Query{Path: p.Path, Want: p.Want})
	}
	return func(v *View) {
		for i := range min(len(mergers), len(v.Parts)) {
			if mergers[i] != nil && v.Parts[i].Err == nil {
				mergers[i](&v.Parts[i].View)
			}
		}
	}
}

// resultsMerger is like mountMerger for the Stats in the results of a successful transaction.
func (r *table) resultsMerger(ctx context.Context, ops []Op) func(*Receipt) {
	var added []int32 // by operation
	for i := range ops {
		op := &ops[i]
		if len(r.mounts(op.Path)) == 0 || !returnsStatOfPath(op) {
			continue
		}
		if added == nil {
			added = make([]int32, len(ops))
		}
		added[i] = r.uncountedMounts(ctx, op.Path)
	}
	if added == nil {
		return nil
	}
	return func(receipt *Receipt) {
		receipt.Results = slices.Clone(receipt.Results) // the tier may retain them
		for i := range min(len(added), len(receipt.Results)) {
			result := &receipt.Results[i]
			if missing := ops[i].Kind == OpGet && result.Path == ""; !missing {
				result.Stat.NumChildren += added[i]
			}
		}
	}
}

// returnsStatOfPath reports whether the result of op has the Stat of the znode at op.Path.
func returnsStatOfPath(op *Op) bool {
	return op.Kind == OpSetData || op.Kind == OpSetACL || op.Kind == OpGet ||
		op.Kind == OpCreate && !op.Mode.IsSequential()
}

// uncountedMounts returns how many mount points directly below parent hide no znode, and so are
// missing from the child count of parent's tree. Clients cannot create or delete a hidden znode, so
// these reads need not be atomic with their request.
func (r *table) uncountedMounts(ctx context.Context, parent string) (n int32) {
	_, t := r.route(parent)
	for _, name := range r.mounts(parent) {
		if !hasZnode(ctx, TreeOf(t), strings.TrimSuffix(parent, "/")+"/"+name) {
			n++
		}
	}
	return n
}

// localTree is a tier that can read its own state without blocking, as the strong tier can.
type localTree interface {
	ReadLocal(Query) (View, error)
}

// hasZnode reports whether tree stores a znode at path. It does not wait, so it returns false for a
// tree that can neither read locally nor complete a Follow immediately.
func hasZnode(ctx context.Context, tree Tier, path string) bool {
	q := Query{Path: path, Want: WantStat, Caller: []Identity{{Scheme: "super"}}}
	if local, ok := tree.(localTree); ok {
		_, err := local.ReadLocal(q)
		return err == nil
	}
	_, err, done := tree.Follow(ctx, q, nil).Result()
	return done && err == nil
}
