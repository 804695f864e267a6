package coord

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/strata-coord/strata/coord/internal/routing"
	"github.com/strata-coord/strata/internal/clusterconf"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual"
)

// restoreWindow is the number of concurrent writes with which restoreMoved creates znodes.
const restoreWindow = 256

// restorePending applies the attachment of an offline restore, whose routes are the backup's.
func (m *member) restorePending(ctx context.Context, attachment []byte) error {
	b, err := decodeEventualBackup(attachment)
	if err != nil {
		return err
	}
	return m.restoreEventual(ctx, b, b.znodes)
}

// restoreAttachment writes each znode of b to the tier that now serves its path. It adds the data
// that clients will not see to the omissions of b.
func (m *member) restoreAttachment(ctx context.Context, b *eventualBackup) error {
	now := m.agreement.Current().Routes
	saved := b.scope.routes()
	prefixes := convertAll(slices.Concat(saved, now), func(r Route) string { return r.Prefix })
	slices.Sort(prefixes)
	for _, prefix := range slices.Compact(prefixes) {
		from, to := clusterconf.Lookup(saved, prefix).Tier, clusterconf.Lookup(now, prefix).Tier
		if routing.IsBuiltIn(from) && from != to && !clusterconf.IsReplicated(to) {
			b.omit("%s, whose route has changed from %s to %s (change it back, and restore again)",
				prefix, from, to)
		}
	}

	var unmoved, moved []eventual.Imported
	for _, z := range b.znodes {
		// A backup of release 0.4.0 has no routes, and can contain znodes that were hidden. Those
		// must not replace the data that its tree has for their route.
		route := clusterconf.Lookup(now, z.Path)
		if clusterconf.IsReplicated(route.Tier) && (len(saved) > 0 || m.lacksReplicated(route.Prefix)) {
			moved = append(moved, z)
		} else {
			unmoved = append(unmoved, z)
		}
	}

	// List the open znodes before the restore changes their ACLs; see protectSurvivors.
	wasOpen := m.eventual.Importer().OpenPaths()
	if err := m.restoreEventual(ctx, b, unmoved); err != nil {
		return err
	}
	if err := m.protectSurvivors(ctx, unmoved, wasOpen); err != nil || len(moved) == 0 {
		return err
	}
	return m.restoreMoved(ctx, m.withMissingParents(moved, b.znodes))
}

func (m *member) lacksReplicated(path string) bool {
	_, err := m.strong.ReadLocal(tiers.Query{Path: path})
	return errors.Is(err, tiers.ErrNoNode)
}

// restoreEventual writes znodes of b to the eventual tier, and returns once they are on disk.
func (m *member) restoreEventual(
	ctx context.Context, b *eventualBackup, znodes []eventual.Imported,
) error {
	importer := m.eventual.Importer()
	skipped, err := importer.Restore(znodes)
	if err != nil {
		return err
	}
	if skipped > 0 {
		b.omit("%d znodes of eventual routes that would replace live ephemeral znodes", skipped)
	}
	return importer.Await(ctx, importer.Known())
}

// withMissingParents inserts the ancestors that the replicated tree lacks before the moved znodes.
// Each gets its saved ACL, or that of its closest saved ancestor.
func (m *member) withMissingParents(moved, saved []eventual.Imported) (all []eventual.Imported) {
	acls := make(map[string][]tiers.ACL, len(saved))
	for i := range saved {
		acls[saved[i].Path] = saved[i].ACL
	}
	known := map[string]bool{"/": true}
	for _, z := range moved {
		acl := tiers.OpenACL
		for i := 1; i < len(z.Path); i++ {
			if z.Path[i] != '/' {
				continue
			}
			parent := z.Path[:i]
			if acls[parent] != nil {
				acl = acls[parent]
			}
			if known[parent] {
				continue
			}
			known[parent] = true
			if m.lacksReplicated(parent) {
				all = append(all, eventual.Imported{Path: parent, ACL: acl})
			}
		}
		all, known[z.Path] = append(all, z), true
	}
	return all
}

// restoreMoved writes znodes whose route was eventual at the time of the backup to the replicated
// tree. Parents must come first.
func (m *member) restoreMoved(ctx context.Context, znodes []eventual.Imported) error {
	// Concurrent writes have no order, so only the znodes of one depth are written together.
	byDepth := make(map[int][]*eventual.Imported)
	for i := range znodes {
		depth := strings.Count(znodes[i].Path, "/")
		byDepth[depth] = append(byDepth[depth], &znodes[i])
	}
	for _, depth := range slices.Sorted(maps.Keys(byDepth)) {
		for batch := range slices.Chunk(byDepth[depth], restoreWindow) {
			errs := make([]error, len(batch))
			var writes sync.WaitGroup
			for i, z := range batch {
				writes.Go(func() { errs[i] = m.putReplicated(ctx, z) })
			}
			writes.Wait()
			if err := cmp.Or(errs...); err != nil {
				return err
			}
			paths := convertAll(batch, func(z *eventual.Imported) string { return z.Path })
			if err := m.strong.SkipSequences(ctx, paths); err != nil {
				return err
			}
		}
	}
	return nil
}

// putReplicated creates or overwrites z in the replicated tree. Like the rest of the backup, z is
// exempt from validation rules.
func (m *member) putReplicated(ctx context.Context, z *eventual.Imported) error {
	write := func(ops ...tiers.Op) error {
		txn := tiers.Txn{Caller: []tiers.Identity{{Scheme: "super"}}, Ops: ops}
		if rules, at := m.strong.Rules(z.Path); len(rules) > 0 {
			txn.Checked = at // otherwise the tree rejects the write
		}
		_, err := tiers.Do(ctx, m.strong, txn)
		return err
	}
	op := tiers.Op{Kind: tiers.OpCreate, Path: z.Path, Data: z.Data, ACL: z.ACL}
	if z.Container {
		op.Mode = tiers.Container
	} else if z.TTL > 0 {
		op.Mode, op.TTL = tiers.PersistentTTL, z.TTL
	}
	err := write(op)
	if errors.Is(err, tiers.ErrNodeExists) {
		err = write(
			tiers.Op{Kind: tiers.OpSetACL, Path: z.Path, ACL: z.ACL, Version: tiers.AnyVersion},
			tiers.Op{Kind: tiers.OpSetData, Path: z.Path, Data: z.Data, Version: tiers.AnyVersion})
	}
	if err != nil {
		return fmt.Errorf("restore %s on its new route: %w", z.Path, err)
	}
	return nil
}
