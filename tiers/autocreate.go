package tiers

import (
	"slices"
	"strings"
)

// AutoCreate lets an operation create the znodes whose absence would fail it with [ErrNoNode]. A
// create first creates its missing ancestors, which are persistent and have no data. A setData
// creates them too, and then its own znode, with Op.Data, Op.Mode and Op.TTL. That mode must be
// [Persistent] or [PersistentTTL]. Each znode is checked, counted and reported to watchers like any
// other that the transaction creates.
//
// AutoCreate only saves round trips, and a tier may ignore it. The operation then fails with
// ErrNoNode and changes nothing, so the caller must be able to create the znodes itself. The
// replicated tree honors AutoCreate. The eventual tier honors it for a single operation that is not
// sequential, if Inherit is set. Both ignore it in these cases:
//
//   - The path is at or below /zookeeper, or deeper than [MaxDepth].
//   - An ancestor above the prefix of the path's route is missing, or routes are being changed.
//   - The transaction would create an excessive number of ancestors.
//
// A wrapper that restricts or rewrites creates must clear Op.AutoCreate, or apply its rules to it.
type AutoCreate struct {
	// Levels is the maximum number of znodes to create, counted upwards from the parent for a
	// create, and from the znode itself for a setData. Zero disables AutoCreate.
	Levels uint16
	// Inherit derives the ACLs of these znodes, as Op.Inherit does for a create with [OpenACL].
	Inherit Inheritance
	// Implicit makes the ancestors implicit parents; see [Implicit].
	Implicit bool
}

// confineAutoCreate returns ops with their AutoCreate limited to the znodes of their own route,
// because an ancestor of the route may belong to another tree. It does not modify ops.
func (r *table) confineAutoCreate(ops []Op) []Op {
	cloned := false
	for i := range ops {
		op := &ops[i]
		if op.AutoCreate.Levels == 0 {
			continue
		}
		levels := 0 // the write filter must see the path of every new znode
		if r.guard == nil {
			prefix, _ := r.route(op.Path)
			levels = strings.Count(op.Path, "/") - strings.Count(prefix, "/")
			if op.Kind == OpSetData {
				levels++
			}
		}
		if levels >= int(op.AutoCreate.Levels) {
			continue
		}
		if !cloned {
			ops, cloned = slices.Clone(ops), true
		}
		ops[i].AutoCreate.Levels = uint16(max(levels, 0))
	}
	return ops
}
