package routing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// eventualStore is the eventual tier as the source or destination of a move.
type eventualStore struct{ *Rerouter }

// exchange waits until all members have this member's records, and this member has theirs.
func (r eventualStore) exchange(
	ctx context.Context, s *Settings, confirm confirmFunc,
) ([]moveReply, error) {
	replies, err := confirm(ctx,
		&moveRequest{Revision: s.Revision, Await: encodeVector(r.table.importer.Known())})
	if err != nil {
		return nil, err
	}
	for _, x := range replies {
		if err := r.table.importer.Await(ctx, decodeVector(x.Known)); err != nil {
			return nil, fmt.Errorf("%w: %w", tiers.ErrUnavailable, err)
		}
	}
	return replies, nil
}

// settle merges the records of all members. It also compares checksums, because a version vector
// omits records that arrived out of order from a member that has since crashed.
func (r eventualStore) settle(ctx context.Context, s *Settings) error {
	// In this round, the members only contribute their records. They can agree from the next one.
	if _, err := r.exchange(ctx, s, r.confirmWithRetry); err != nil {
		return err
	}
	_, err := repeat(ctx, r.Rerouter, func() ([]moveReply, error) {
		replies, err := r.exchange(ctx, s, r.confirm)
		for _, x := range replies {
			if x.Checksum != replies[0].Checksum {
				return nil, fmt.Errorf("%w: members %s and %s have not converged on the moving znodes: retry",
					tiers.ErrUnavailable, r.self, x.Member)
			}
		}
		return replies, err
	})
	if err != nil {
		return err
	}
	return r.fenced(s, func() error { return r.createDirectories(s.Move) })
}

// createDirectories stores the missing prefixes of a move, which their parents are going to list.
// It also stores their missing and implicit ancestors, which must outlast the moved znodes.
func (r eventualStore) createDirectories(m *Move) error {
	paths := append(ancestorsOf(m.prefixes()), m.prefixes()...)
	slices.Sort(paths)
	stored := r.table.importer.Collect(func(p string) bool { return slices.Contains(paths, p) })
	for _, path := range slices.Compact(paths) {
		route := clusterconf.Lookup(m.From, path)
		if treeName(route) != TierEventual || route.Prefix == path || slices.ContainsFunc(stored,
			func(z eventual.Imported) bool { return z.Path == path && z.Stat.Czxid != 0 }) {
			continue
		}
		acl, err := r.table.nearestACL(m.From, path)
		if err == nil {
			at := time.Now().UnixMilli()
			err = r.table.importer.Write([]eventual.Imported{
				{Path: path, Data: []byte{}, ACL: acl, Stat: tiers.Stat{Ctime: at, Mtime: at}},
			})
		}
		if err != nil {
			return fmt.Errorf("create the directory %q: %w", path, err)
		}
	}
	return nil
}

func (r eventualStore) collect(m *Move, plan *MovePlan) (znodes []eventual.Imported) {
	for _, z := range r.table.importer.Collect(m.pauses()) {
		pinned := leadsToRoute(m.To, z.Path)
		if pinned {
			z.Container, z.TTL = false, 0
		}
		switch {
		case z.Stat.EphemeralOwner == 0:
		case pinned:
			plan.addObstacle("%q is ephemeral, so no route can be at or below it: move its parent", z.Path)
		case z.Stat.NumChildren > 0:
			plan.addObstacle("%q is ephemeral, but conflicting creates have given it children: delete them, or stop session %v", z.Path, z.Stat.EphemeralOwner)
		}
		if m.has(z.Path) {
			znodes = append(znodes, z)
		}
	}
	return znodes
}

func (r eventualStore) count(m *Move) int { return r.table.importer.Count(m.has) }

func (r eventualStore) write(_ context.Context, s *Settings, znodes []eventual.Imported) error {
	for batch := range slices.Chunk(znodes, moveBatch) {
		if err := r.fenced(s, func() error { return r.table.importer.Write(batch) }); err != nil {
			return err
		}
	}
	return nil
}

// purge returns nil once no member has a znode at the paths of the move, in memory or on disk, and
// this member has received all their tombstones.
func (r eventualStore) purge(ctx context.Context, s *Settings, confirm confirmFunc) error {
	for ctx.Err() == nil {
		replies, err := r.exchange(ctx, s, confirm)
		if err != nil || !slices.ContainsFunc(replies, func(x moveReply) bool { return x.Live > 0 }) {
			return err
		}
		if err := r.fenced(s, func() error {
			r.table.importer.Clear(s.Move.has)
			return nil
		}); err != nil {
			return err
		}
	}
	return fmt.Errorf("%w: delete hidden znodes from the eventual tier: %w", tiers.ErrUnavailable,
		ctxerr.Of(ctx))
}
