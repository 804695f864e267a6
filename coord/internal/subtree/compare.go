package subtree

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/strata-coord/strata/internal/api"
	"github.com/strata-coord/strata/internal/backupscan"
	"github.com/strata-coord/strata/internal/format/manifest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// store is the kind of tier that now serves a path.
type store uint8

const (
	replicatedStore store = iota
	eventualStore
	customStore
)

// change is the result of comparing a saved znode with the cluster.
type change struct {
	entry *entry
	store store
	saved *backupscan.Znode
	large *manifest.Manifest // set if the saved value is stored in chunks
	live  *strong.Znode      // nil if the znode is missing

	action api.SubtreeAction // empty if there is nothing to report
	reason string            // why the znode is skipped or has failed

	dataDiffers, aclDiffers, typeDiffers bool

	counter int32 // the value to which the znode's counter must be raised, or 0
}

// writes reports whether c requires a write.
func (c *change) writes() bool {
	return c.action == api.SubtreeCreate || c.action == api.SubtreeOverwrite || c.counter != 0
}

// writesData reports whether c stores the saved value.
func (c *change) writesData() bool {
	return c.action == api.SubtreeCreate || c.action == api.SubtreeOverwrite && c.dataDiffers
}

// blocks reports whether the znode cannot get children after c.
func (c *change) blocks() bool {
	return c.action == api.SubtreeSkip || c.action == api.SubtreeFail && c.live == nil
}

// fail abandons the write of the data and the ACL. An existing znode still needs its counter,
// because its children are restored.
func (c *change) fail(reason string) *change {
	c.action, c.reason = api.SubtreeFail, reason
	if c.live == nil {
		c.counter = 0
	}
	return c
}

// size estimates the bytes that c adds to a transaction.
func (c *change) size() int {
	const opsPerChange, opOverhead = 3, 32
	size := opsPerChange*(opOverhead+len(c.saved.Path)) + len(c.saved.Data)
	for _, e := range c.saved.ACL {
		size += 2 * (len(e.Who.Scheme) + len(e.Who.ID))
	}
	return size
}

// compare decides what to do with a saved znode. It changes nothing.
func (r *restorer) compare(ctx context.Context, e *entry) (c *change, err error) {
	c = &change{entry: e, store: r.storeOf(e.path)}
	if c.saved, err = r.archive.load(e); err != nil {
		return nil, err
	}
	if m, ok := manifest.Read(e.path, c.saved.Data); ok {
		c.large = &m
	}
	if c.live, err = r.read(ctx, e.path, c.store); err != nil {
		return nil, err
	}
	// Only the existence of an ancestor, or of a parent that the backup lacks, matters.
	onlyParent := e.size == 0 || !r.archive.contains(e.path)
	switch parent := r.archive.parent(e); {
	case parent != nil && parent.blocked:
		c.action, c.reason = api.SubtreeSkip, "its parent was not restored"
		return c, nil
	case c.live != nil && c.live.Stat.EphemeralOwner != 0:
		c.action, c.reason = api.SubtreeSkip, "an ephemeral znode has this path"
		return c, nil
	case c.live == nil && e.size == 0 && c.store == eventualStore:
		return c, nil // it appears with its first child
	case c.live == nil, !onlyParent && c.store == eventualStore && isUnwritten(c.live):
		c.action, c.live = api.SubtreeCreate, nil
	case !onlyParent:
		if err := r.compareExisting(ctx, c); err != nil {
			return nil, err
		}
	}
	c.counter = r.counterFor(c)
	return r.check(c)
}

// isUnwritten reports whether an eventual znode is a mount point or an implicit parent, which
// exists although no client has created it.
func isUnwritten(z *strong.Znode) bool { return z.Stat.Ctime == 0 && z.Stat.Mtime == 0 }

func (r *restorer) compareExisting(ctx context.Context, c *change) error {
	same, err := r.sameValue(ctx, c)
	c.dataDiffers, c.aclDiffers = !same, !slices.Equal(c.live.ACL, c.saved.ACL)
	c.typeDiffers = c.store == replicatedStore &&
		(c.live.Container != c.saved.Container || c.live.TTL != c.saved.TTL)
	switch writable := c.dataDiffers || c.aclDiffers; {
	case writable && r.options.Overwrite:
		c.action = api.SubtreeOverwrite
	case writable, c.typeDiffers: // only a delete could change the type
		c.action = api.SubtreeKeep
	default:
		c.action = api.SubtreeUnchanged
	}
	return err
}

// check turns c into a failure if the cluster is known to reject its value, so that a dry run
// reports it too. The rules for a large value are checked only when it is written.
func (r *restorer) check(c *change) (*change, error) {
	var err error
	switch {
	case !c.writesData():
	case c.large == nil && c.action == api.SubtreeCreate:
		err = r.Validate(&tiers.Op{Kind: tiers.OpCreate, Path: c.saved.Path, Data: c.saved.Data})
	case c.large == nil:
		err = r.Validate(&tiers.Op{Kind: tiers.OpSetData, Path: c.saved.Path, Data: c.saved.Data})
	case c.store != replicatedStore:
		return c.fail("a large value requires a strong or readonly route"), nil
	default:
		_, err = r.archive.chunksOf(c.large)
	}
	if reason := rejection(err); reason != "" {
		return c.fail(reason), nil
	}
	return c, err
}

// These margins are added to a gap, so that the next restore finds it sufficient although the
// leader assigns the znode a later time and zxid.
const (
	clockMargin = time.Minute
	zxidMargin  = 1 << 12
)

// counterFor returns the value to which the counter of c's znode must be raised, or 0. The package
// comment has the rule.
func (r *restorer) counterFor(c *change) int32 {
	e, live, backup := c.entry, c.live, &r.archive.summary
	container, ttl := c.saved.Container, c.saved.TTL
	if live != nil {
		container, ttl = live.Container, live.TTL
	}
	switch {
	case c.store != replicatedStore:
		return 0
	case (container || ttl != 0) && !e.hasChildren && (live != nil || e.counter == 0):
		// To the cleanup, a counter means that the znode has had children. It would then delete a
		// container, and keep an expired TTL znode whose ACL was changed.
		return 0
	}
	now := time.Now().UnixMilli()
	if live != nil {
		stat := &live.Stat
		survived := stat.Czxid == c.saved.Stat.Czxid && stat.Ctime == c.saved.Stat.Ctime
		// Outside the subtree, only a name that the restore brings back can collide.
		parentOfNumbered := e.path == tiers.ParentPath(r.archive.prefix) &&
			numberAfter(r.archive.prefix) != 0
		counter := int32(uint32(stat.Cversion+stat.NumChildren) / 2)
		switch {
		case !r.archive.contains(e.path) && !parentOfNumbered, survived && counter >= e.counter,
			counter >= strong.RestoredCounter(e.counter, stat.Ctime-backup.At, int64(stat.Czxid-backup.Zxid)):
			return 0
		}
		now = max(now, stat.Ctime)
	}
	return strong.RestoredCounter(e.counter, now-backup.At+clockMargin.Milliseconds(),
		int64(r.Zxid()-backup.Zxid)+zxidMargin)
}

func (r *restorer) storeOf(path string) store {
	switch {
	case r.IsEventual(path):
		return eventualStore
	case r.Tier.Contract(path).ReplicatedZxids:
		return replicatedStore
	}
	return customStore
}

// read returns the znode at path in the cluster, or nil if it is missing.
func (r *restorer) read(ctx context.Context, path string, s store) (*strong.Znode, error) {
	if s == replicatedStore {
		return r.readReplicated(path), nil
	}
	// A change between the two reads makes the write that depends on the first one fail.
	var acl tiers.View
	data, err := r.Tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantData})
	if err == nil {
		acl, err = r.Tier.Read(ctx, tiers.Query{Path: path, Want: tiers.WantACL})
	}
	if errors.Is(err, tiers.ErrNoNode) {
		return nil, nil
	}
	if len(acl.ACL) == 0 {
		acl.ACL = tiers.OpenACL
	}
	return &strong.Znode{Path: path, Data: data.Data, ACL: acl.ACL, Stat: data.Stat}, err
}

// readReplicated reads this member's replica, which has applied every write of the restore.
func (r *restorer) readReplicated(path string) (found *strong.Znode) {
	r.Strong.Walk(path, func(z *strong.Znode) bool {
		found = z
		return false
	})
	return found
}
