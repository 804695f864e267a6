package agentclient

import (
	"context"
	"errors"
	"math"
	"time"

	"github.com/strata-coord/strata/internal/ctxerr"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

// barrierTimeout is how long a change that arrived from a relay waits for the member to deliver the
// corresponding watch events, unless they are behind a transfer.
const barrierTimeout = 5 * time.Second

// feedBarrier delays a change feed until the member's watch events for the same changes have been
// delivered. The cache then never shows a change before the watchers that need ZooKeeper's ordering
// have been notified of it. Only feed.Next uses it.
type feedBarrier struct {
	update bool // the feed is updating a loaded cache rather than loading it
	// covered counts the queued change feed batches that need no further round trip to the member.
	// They arrived before the last round trip, so the member has already sent their watch events.
	covered int

	// The following fields summarize the change feed batches that make up the current, still
	// incomplete update of the cache.
	changed     bool
	zxid        tiers.Zxid // the highest zxid among the changes
	rootDeleted bool       // the subtree's root was deleted, so no Stat has that zxid
	changes     [][]tiers.Change
	acls        acltable.Table // the ACLs of changes
}

// add records which changes a batch of the feed contains, so that wait can hold them back until
// their watch events have been delivered. The batches of an incomplete update accumulate here and
// in the feed's reader, so add makes them share equal ACLs.
func (x *feedBarrier) add(root string, b *tiers.Batch) {
	x.covered = max(0, x.covered-1)
	x.changed = x.changed || b.RenewAll || len(b.Renewed)+len(b.Changes) > 0
	x.changes = append(x.changes, b.Changes)
	for i := range b.Changes {
		c := &b.Changes[i]
		x.zxid = max(x.zxid, c.Stat.Mzxid, c.Stat.Pzxid)
		x.rootDeleted = x.rootDeleted || c.Deleted && c.Path == root
		if !b.Complete {
			c.ACL = x.acls.Share(c.ACL)
		}
	}
}

// wait blocks until the watch events for the received changes have been delivered, so that the
// cache may apply them. It fails if ctx is done or the feed has ended.
func (x *feedBarrier) wait(ctx context.Context, f *feed) error {
	c := f.c
	if x.changed && c.watches.ordered.Load() > 0 {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(c.ctx, cancel)()
		if f.source.relayLink != nil && !x.syncMember(ctx, f) {
			f.mu.Lock()
			err := errors.Join(f.err, ctxerr.Of(ctx))
			f.mu.Unlock()
			if err != nil {
				return err
			}
			changes := x.changes
			c.inbox.put(func() { c.watches.bypass(changes) })
		}
		if zxid := int64(x.zxid); c.connected.Load() && c.Contract(f.path).ReplicatedZxids {
			if x.rootDeleted {
				zxid = math.MaxInt64
			}
			c.inbox.put(func() { c.watches.deferred.resolve(c, zxid) })
		}
		// Deliver the queued watch events. A member sends events before the batch or response that
		// shows their changes, so all events for this update have been queued by now.
		if err := c.inbox.flush(ctx); err != nil {
			return err
		}
	}
	*x = feedBarrier{update: true, covered: x.covered}
	return nil
}

// syncMember waits until the member has sent the watch events for changes that arrived over the
// separate relay connection. It returns false if events may still be outstanding.
func (x *feedBarrier) syncMember(ctx context.Context, f *feed) bool {
	c := f.c
	q := tiers.Query{Path: f.path, Want: tiers.WantNothing}
	if c.Contract(f.path).ReplicatedZxids {
		q.AtLeast, q.Fresh = x.zxid, x.rootDeleted
		if !q.Fresh && c.Zxid() >= x.zxid {
			return true
		}
	} else if x.covered > 0 {
		return true
	}
	if c.FeedsOnly() {
		return !x.update // an offline agent may load more of the relay's cache
	}
	f.mu.Lock()
	queued := len(f.queue)
	f.mu.Unlock()
	ctx, cancel := c.withProgressTimeout(ctx, barrierTimeout)
	defer cancel()
	if _, err := c.Read(ctx, q); err != nil && !errors.Is(err, tiers.ErrStale) {
		return false
	}
	x.covered = queued + 1
	return true
}
