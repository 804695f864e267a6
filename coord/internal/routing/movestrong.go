package routing

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
	"github.com/strata-coord/strata/tiers/strong"
)

// graftBytes is the approximate size limit of a log entry with moved znodes.
const graftBytes = 512 << 10

// strongStore is the replicated tree as the source or destination of a move.
type strongStore struct{ *Rerouter }

// settle waits until the local tree has the writes that the members completed before the pause.
func (r strongStore) settle(ctx context.Context, _ *Settings) error {
	return tiers.Sync(ctx, r.raft, "/")
}

func (r strongStore) collect(m *Move, plan *MovePlan) (znodes []eventual.Imported) {
	mounts := EventualMounts(m.To)
	walkMoving(m, r.raft, func(z *strong.Znode) bool {
		x := eventual.Imported{Path: z.Path, Data: z.Data, ACL: z.ACL, Stat: z.Stat}
		mount := slices.Contains(mounts, z.Path)
		if !mount { // a mount point is never deleted, and must not lose its ACL
			if z.Due {
				return true
			}
			x.Container, x.TTL = z.Container, z.TTL
		}
		if id := z.Stat.EphemeralOwner; id != 0 {
			owner, state := r.raft.Lookup(id)
			if state != strong.SessionLive {
				return true
			}
			x.Timeout = owner.Timeout
		}
		if reason := obstacleOf(&x, mount, r.exists); reason != "" {
			plan.addObstacle("%q %s", z.Path, reason)
		}
		znodes = append(znodes, x)
		return len(znodes) <= maxMoveZnodes
	})
	return znodes
}

func (r strongStore) count(m *Move) (n int) {
	walkMoving(m, r.raft, func(z *strong.Znode) bool {
		if len(z.Data) > 0 || !hasRouteBelow(m.From, TierStrong, z.Path) {
			n++
		}
		return true
	})
	return n
}

func (r strongStore) write(ctx context.Context, s *Settings, znodes []eventual.Imported) error {
	if err := r.registerOwners(ctx, znodes); err != nil {
		return err
	}
	if err := r.createAncestors(ctx, s); err != nil {
		return err
	}
	// Containers and TTL znodes are persistent until all znodes are stored. Otherwise they could be
	// deleted before the log entry with their children.
	var all, reapable []strong.Znode
	for i := range znodes {
		x := &znodes[i]
		z := strong.Znode{Path: x.Path, Data: x.Data, ACL: x.ACL, Stat: x.Stat}
		if x.Container || x.TTL != 0 {
			all = append(all, strong.Znode{Path: x.Path, ACL: x.ACL})
			z.Container, z.TTL = x.Container, x.TTL
			reapable = append(reapable, z)
		} else {
			all = append(all, z)
		}
	}
	if err := r.graft(ctx, s, all); err != nil {
		return err
	}
	for i := range all {
		if z := &all[i]; !r.exists(z.Path) && !r.hasEnded(z.Stat.EphemeralOwner) {
			return fmt.Errorf("%w: copy %q to the strong tier: its parent or its owner has changed: retry",
				tiers.ErrUnavailable, z.Path)
		}
	}
	return r.graft(ctx, s, reapable)
}

func (r strongStore) hasEnded(id tiers.SessionID) bool {
	_, state := r.raft.Lookup(id)
	return state == strong.SessionEnded
}

// registerOwners adds the owners of ephemeral znodes to the replicated tree. All members have
// registered the sessions that they host, so an unknown one has lost its member. It expires after
// its timeout unless its client reconnects.
func (r strongStore) registerOwners(ctx context.Context, znodes []eventual.Imported) error {
	pending, asOf := make(map[tiers.SessionID]*tiers.Pending), max(r.table.zxid(), 1)
	for i := range znodes {
		id := znodes[i].Stat.EphemeralOwner
		if id == 0 || pending[id] != nil {
			continue
		}
		if _, state := r.raft.Lookup(id); state == strong.SessionUnknown {
			pending[id] = r.raft.Submit(ctx, tiers.Txn{Session: id, Ops: []tiers.Op{
				{Kind: tiers.OpOpenSession, Timeout: znodes[i].Timeout, AsOf: asOf},
			}})
		}
	}
	for id, p := range pending {
		_, err := p.Wait(ctx)
		if _, state := r.raft.Lookup(id); err != nil && state == strong.SessionUnknown {
			return fmt.Errorf("register session %v, which owns a moving znode: %w", id, err)
		}
	}
	return nil
}

// graft stores znodes at paths that the settings s hide, unless those settings are outdated.
func (r *Rerouter) graft(ctx context.Context, s *Settings, znodes []strong.Znode) error {
	for len(znodes) > 0 {
		encoded := r.raft.Settings()
		if !hasRevision(encoded, s.Revision) {
			return errSuperseded
		}
		n := 0
		for size := 0; n < len(znodes) && size < graftBytes; n++ {
			size += recordOverhead + znodeSize(znodes[n].Path, znodes[n].Data, znodes[n].ACL)
		}
		err := ctx.Err()
		if err == nil {
			err = r.raft.Graft(encoded, znodes[:n])
		}
		if err != nil {
			return fmt.Errorf("%w: copy znodes to the strong tier: %w", tiers.ErrUnavailable, err)
		}
		znodes = znodes[n:]
	}
	return nil
}

// hasRevision reports whether the settings of the replicated tree have the given revision. They are
// empty before the first commit.
func hasRevision(encoded []byte, revision uint64) bool {
	if len(encoded) == 0 {
		return revision == 0
	}
	s, err := decodeSettings(encoded)
	return err == nil && s.Revision == revision
}

func (r strongStore) purge(ctx context.Context, s *Settings, confirm confirmFunc) error {
	if _, err := confirm(ctx, &moveRequest{Revision: s.Revision}); err != nil {
		return err
	}
	for batch := range slices.Chunk(r.purgeOps(s), moveBatch) {
		if err := r.submit(ctx, s, batch, tiers.ErrNoNode, tiers.ErrNotEmpty); err != nil {
			return err
		}
	}
	return nil
}

// purgeOps returns the operations that delete the znodes at the paths of a move, and the
// placeholders above them. A znode that other znodes need as an ancestor only loses its data.
func (r strongStore) purgeOps(s *Settings) (ops []tiers.Op) {
	add := func(kind tiers.OpKind, path string) {
		ops = append(ops, tiers.Op{Kind: kind, Path: path, Version: tiers.AnyVersion})
	}
	for _, path := range ancestorsOf(s.Move.prefixes()) {
		z := r.strongZnode(path)
		if z != nil && len(z.Data) == 0 && treeAt(s.Routes, path) == TierEventual &&
			!hasRouteBelow(s.Routes, TierStrong, path) {
			add(tiers.OpDelete, path)
		}
	}
	walkMoving(s.Move, r.raft, func(z *strong.Znode) bool {
		if z.Stat.EphemeralOwner != 0 || !hasRouteBelow(s.Routes, TierStrong, z.Path) {
			add(tiers.OpDelete, z.Path)
		}
		if len(z.Data) > 0 && leadsToRoute(s.Routes, z.Path) {
			add(tiers.OpSetData, z.Path)
		}
		return true
	})
	slices.Reverse(ops) // children first
	return ops
}

// submit executes each operation as the superuser, unless the settings s are outdated. It returns
// the first error that is not among the expected ones.
func (r *Rerouter) submit(
	ctx context.Context, s *Settings, ops []tiers.Op, expected ...error,
) error {
	var pending []*tiers.Pending
	if err := r.fenced(s, func() error {
		for _, op := range ops {
			_, rules := r.raft.Rules(op.Path)
			pending = append(pending, r.raft.Submit(ctx, tiers.Txn{
				Caller: []tiers.Identity{{Scheme: "super"}}, Ops: []tiers.Op{op}, Checked: rules,
			}))
		}
		return nil
	}); err != nil {
		return err
	}
	for _, p := range pending {
		_, err := p.Wait(ctx)
		if err != nil && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) }) {
			return err
		}
	}
	return nil
}
