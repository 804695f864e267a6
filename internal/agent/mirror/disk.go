package mirror

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/strata-coord/strata/internal/agent/mirror/disk"
	"github.com/strata-coord/strata/internal/retry"
	"github.com/strata-coord/strata/internal/store/acltable"
	"github.com/strata-coord/strata/tiers"
)

// provenance records where the contents of a cached subtree came from, which determines whether
// they may be served.
type provenance uint8

const (
	live     provenance = iota // received from the source
	fromDisk                   // loaded from disk; served only while no quorum is reachable
	foreign                    // belongs to a different cluster or tree; never served
)

// origin identifies the cluster that cached data came from and the identity with which it was read.
type origin struct{ cluster, identity string }

// errMoved means that the source belongs to a different cluster than the cached data.
var errMoved = errors.New("cached data belongs to a different cluster")

// checkOrigin returns the cluster and identity behind a new feed. If the cluster differs from that
// of the cached data, it invalidates the cache and returns errMoved, because checksums are
// comparable only within one cluster.
func (c *Copy) checkOrigin() (origin, error) {
	generation := c.m.generation.Load() // read before the cluster ID, which changes first
	is, replicated := origin{c.m.up.clusterID(), c.m.cfg.Disk.Who()}, c.m.up.isReplicated(c.path)
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	moved := is.cluster != "" && c.origin.cluster != "" && is.cluster != c.origin.cluster
	moved = moved || c.version > 0 && generation != c.generation
	if !moved && replicated == c.replicated && generation == c.generation {
		return is, nil
	}
	c.endFeeds()
	c.mu.Lock()
	if c.version > 0 && replicated && !c.replicated { // see predatesMove
		c.provenance, c.resumeToken = foreign, nil
	}
	c.replicated, c.zxid, c.undated, c.generation = replicated, 0, 0, generation
	c.progress, c.nextZxid = tiers.Progress{}, position{}
	if moved {
		c.provenance, c.origin, c.resumeToken = foreign, origin{}, nil
	}
	c.mu.Unlock()
	if moved {
		c.m.move(is.cluster)
		return origin{}, errMoved
	}
	return is, nil
}

// reset invalidates every cached subtree after the agent has switched to a cluster that was
// re-created with a new ID. A subtree serves neither reads nor change feeds until it has been
// reloaded from that cluster.
func (m *Mirror) reset() {
	m.generation.Add(1)
	m.move(m.up.clusterID())
}

// move records that the cache is now fed by the given cluster. If that is a different cluster than
// before, it forgets the zxids seen so far, which are not comparable across clusters.
func (m *Mirror) move(cluster string) {
	m.moving.Lock()
	defer m.moving.Unlock()
	if m.cluster == cluster {
		return
	}
	m.cluster = cluster
	m.marks.forget()
}

// loadFromDisk fills the cache from the disk, so that the source needs to send only later changes.
// The data is not served yet; see activateDiskState.
func (c *Copy) loadFromDisk() {
	defer close(c.diskLoaded)
	f := c.m.cfg.Disk.Load(c.path, c.maxUpdateBytes())
	if f == nil {
		return
	}

	var acls acltable.Table
	nodes := make([]*node, len(f.Znodes))
	for i, z := range f.Znodes {
		nodes[i] = newNode(z, &c.acls, &acls)
		if acls.Bytes() > c.maxUpdateBytes() { // compiled ACLs are much larger than stored ones
			return
		}
	}

	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, n := range nodes {
		c.sum += n.sum
		c.set(&step{nil, n})
	}
	c.replicated, c.whole = f.Replicated, f.Whole
	c.zxid, c.fresh = f.Zxid, c.m.clock.Now().Add(-f.Age)
	c.resumeToken, c.origin = f.From, origin{f.Cluster, f.Who}
}

// activateDiskState starts serving the data that was loaded from disk, provided that the source is
// unreachable, the data belongs to the expected cluster, and no enclosing subtree is already being
// served.
func (c *Copy) activateDiskState() {
	if c.version > 0 || c.origin.cluster == "" || !c.m.up.noQuorumReachable() {
		return
	}
	generation := c.m.generation.Load()
	if now := c.m.up.clusterID(); now != c.origin.cluster &&
		(now != "" || !c.m.cfg.Disk.Vouches(c.origin.cluster)) {
		return
	}
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	c.m.firing.Lock()
	defer c.m.firing.Unlock()
	if _, before := c.ownSteps(nil); before != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.version, c.provenance, c.changed, c.generation = 1, fromDisk, time.Now(), generation
	close(c.ready)
}

// diskStatePoll is how often a subtree whose feed is silent checks whether to serve the disk's data.
const diskStatePoll = 250 * time.Millisecond

// nextBatch waits for the next batch of f, and meanwhile activates the data from disk if that
// becomes necessary: a member that has restarted without a quorum accepts a feed, but sends nothing.
func (c *Copy) nextBatch(f tiers.Feed) (*tiers.Batch, error) {
	if c.version == 0 && c.origin.cluster != "" {
		ctx, cancel := context.WithCancel(c.ctx)
		var poller sync.WaitGroup // has the run goroutine's access to c while that is blocked
		defer poller.Wait()
		defer cancel()
		poller.Go(func() {
			for c.version == 0 && retry.Sleep(ctx, diskStatePoll) == nil {
				c.activateDiskState()
			}
		})
	}
	return f.Next(c.ctx)
}

// hasDiskState waits until loadFromDisk has finished, and reports whether it found data.
func (c *Copy) hasDiskState(ctx context.Context) bool {
	select {
	case <-c.diskLoaded:
	case <-ctx.Done():
		return false
	}
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	return c.origin.cluster != ""
}

// canServe reports whether the cached data may be used for reads. The caller must hold c.mu.
func (c *Copy) canServe() bool {
	return c.version > 0 && c.generation == c.m.generation.Load() &&
		(c.provenance == live || c.provenance == fromDisk && c.m.up.noQuorumReachable())
}

// stored returns what the disk cache saves for this subtree: its checksum, zxid and age and, if it
// has changed, its full contents. ok is false if the subtree holds no data received from the given
// cluster. In that case, the last result reports whether changes remain to be saved.
func (c *Copy) stored(at *disk.Cluster) (p disk.Point, all *disk.Copy, ok, unsaved bool) {
	c.updateMu.Lock()
	defer c.updateMu.Unlock()
	// If the data arrived before the member reported its cluster ID, attribute it to that cluster
	// now.
	if c.version > 0 && c.provenance == live && c.origin.cluster == "" {
		c.origin = origin{at.Name, at.Who}
	}
	if c.version == 0 || c.provenance != live || c.origin != (origin{at.Name, at.Who}) {
		return p, nil, false, c.unsaved
	}
	// Save the feed's position, because c.zxid can lag behind it and behind the deletion of the
	// root. After a restart, only this zxid shows whether two subtrees hold the same state.
	zxid := c.zxid
	if c.replicated {
		c.mu.RLock() // skipUnchanged writes the position without updateMu
		zxid = max(zxid, c.progress.Zxid)
		c.mu.RUnlock()
	}
	p = disk.Point{
		Path: c.path, Sum: c.sum, From: c.resumeToken, Zxid: zxid,
		Age: c.m.clock.Now().Sub(c.fresh),
	}
	if c.unsaved {
		c.unsaved = false
		all = &disk.Copy{
			Cluster: at.Name, Who: at.Who, Replicated: c.replicated, Whole: c.whole, Point: p,
			Znodes: make([]*tiers.Change, 0, len(c.nodes)),
		}
		for _, n := range c.nodes {
			all.Znodes = append(all.Znodes, &n.Change)
		}
	}
	return p, all, true, false
}

// markUnsaved schedules the subtree to be saved again after a failed write.
func (c *Copy) markUnsaved() {
	c.updateMu.Lock()
	c.unsaved = true
	c.updateMu.Unlock()
}
