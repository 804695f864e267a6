package tree

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// A restored state lacks the transactions that were acknowledged after it was saved. The zxids
// (which serve as fencing tokens), sequence numbers, session IDs and member numbers that those
// transactions used must never be reused. Their exact number is unknown, but it can be bounded from
// the time since the state's last entry and an assumed maximum rate. That rate is low for sequence
// numbers, which have only 31 bits. Each counter skips ahead:
//
//	zxid              by 2^32 plus one per microsecond, rounded up to a multiple of 2^32
//	sequence numbers  by 2^16 plus 100 per second, at most 2^26
//	member numbers    by 16 plus one per hour, at most 1024
//
// Because the gap grows with time, the same state can be restored repeatedly, and each restore
// skips past the values used after the previous one. The zxid rule above applies only to a running
// cluster at FirstLevel; see restoredZxid for all other cases.
const (
	zxidEpoch    = 1 << 32
	perMilli     = 1000
	centuryMS    = 100 * 365 * 24 * 3600 * 1000
	minMemberGap = 16
	maxMemberGap = 1024
)

// counterGap computes how far counters skip ahead after a restore. ms is the time in milliseconds
// since the saved state's last entry.
type counterGap struct{ ms int64 }

func gapSince(since, now int64) counterGap { return counterGap{min(max(now-since, 0), centuryMS)} }

func (l counterGap) zxid(from tiers.Zxid) tiers.Zxid {
	z := int64(from) + zxidEpoch + l.ms*perMilli
	return tiers.Zxid((z + zxidEpoch - 1) / zxidEpoch * zxidEpoch)
}

func (l counterGap) creates(from int32) int32 { return RestoredCounter(from, l.ms, 0) }

func (l counterGap) member(from uint32) uint32 {
	more := min(minMemberGap+uint32(l.ms/3_600_000), maxMemberGap)
	return max(from, from+more) // a corrupt backup could make the sum overflow
}

// endAll ends all sessions and deletes their ephemeral znodes with zxid z. It fires no watches and
// no callbacks.
func (c *changes) endAll(z tiers.Zxid) {
	for _, id := range c.sessions.ids() {
		c.endSession(id, z, true)
		c.reset()
	}
	for _, id := range slices.Sorted(maps.Keys(c.sessions.leftovers)) {
		c.deleteEphemerals(slices.Collect(maps.Keys(c.sessions.leftovers[id])), z)
		c.reset()
	}
	c.callbacks.ended, c.callbacks.excess = nil, nil
}

// skipSequence advances a restored znode's counter for sequential children, so that numbers issued
// after the backup are not reused. It leaves ephemeral znodes unchanged, and also containers that
// have never had a child, because a nonzero counter would make them eligible for deletion.
func (z *state) skipSequence(l counterGap) {
	if z.kind != ephemeral && (z.kind != container || z.creates > 0) {
		z.creates = l.creates(z.creates)
	}
}

// supersede prepares the restored content c, which is not visible yet, to replace old in a running
// cluster as a single commit. restore is the unique ID of the restore. Afterwards:
//
//   - All sessions of both states have ended, and their ephemeral znodes are deleted.
//     From Level4, the sessions of old that own no ephemeral znode continue instead: they hold no
//     lock, and may own service registrations in other tiers.
//   - The member registry, the members' transaction numbers and outcomes, the cluster's secret and
//     ConfigPath come from old, because they describe the running members.
//   - The feature level and the settings come from old. State of a higher level is dropped.
//   - The zxid is greater than that of both states. The change logs of old restart at it.
//   - Histories continue from old and include the changes made by this commit. A path that old
//     does not know keeps the history from the backup.
//   - A znode that differs from its counterpart in old has this commit as its mzxid or czxid, and
//     its version and sequence counter are above those in both states. A client that has seen
//     either state therefore observes only forward progress.
func (c *changes) supersede(old *content, at int64, restore [16]byte) {
	// A different secret means that the backup is from another cluster, whose session IDs are
	// meaningless here.
	same := len(old.key) > 0 && bytes.Equal(c.key, old.key)
	l := gapSince(c.at, max(at, old.at))
	c.zxid = old.level.onlineRestoreZxid(c.zxid, old.zxid, c.at, max(at, old.at), restore[:])
	c.at = max(c.at, old.at, at)

	c.endAll(c.zxid)
	if !same {
		c.sessions.ended = newEndedSet()
	}
	c.sessions.ended.addAll(old.sessions.ended)
	for id, s := range old.sessions.live.each {
		if old.level < Level4 || len(s.owned) > 0 {
			c.sessions.ended.add(id)
			continue
		}
		kept := *s
		kept.owned = make(map[string]struct{})
		c.sessions.ended.remove(id)
		c.sessions.put(id, &kept)
	}

	c.level, c.settings = old.level, old.settings
	c.logs = newChangeLogs(old.logs.config, c.zxid)
	c.key, c.members, c.writes = old.key, maps.Clone(old.members), old.writes.clone()
	c.rehashCluster()

	if c.level >= Level2 {
		c.discardStagedValues()
		c.inheritChunks(old)
	}
	c.updateAll(func(path string, z *state) {
		z.implicit = z.implicit && c.level >= Level3
		z.supersede(old.znode(path), c.zxid, l, same)
	})

	// The histories record the final versions, so they follow updateAll.
	c.inheritHistories(old)

	config := old.znode(ConfigPath)
	config.acl = c.acls.intern(config.acl.Entries)
	c.set(ConfigPath, config)
	c.acls.sweep()
}

// inheritHistories carries the version histories of the running tree over to the restored state c,
// and adds a version for each znode that the restore changes. A path that the running tree does not
// know keeps its history from the backup.
func (c *changes) inheritHistories(old *content) {
	saved := c.pasts
	c.pasts = newPasts()
	if old.pasts.history == nil {
		return
	}
	c.pasts.setRules(old.pasts.history)
	take := func(path string, p *pathHistory) {
		c.pasts.put(path, &pathHistory{current: p.current, old: p.old, bytes: p.bytes})
	}
	for path, p := range old.pasts.all.each {
		take(path, p)
	}
	for path, p := range saved.all.each {
		if _, known := c.pasts.all.get(path); !known && !old.exists(path) {
			take(path, p)
		}
	}
	for path, was := range old.znodes.each {
		c.trackChange(path, was)
	}
	for path := range old.pasts.all.each {
		if !old.exists(path) && c.exists(path) {
			c.trackChange(path, stored{})
		}
	}
	c.recordVersions(Origin{}, &tiers.Txn{Note: "restored from a backup"})
	c.reset()
	c.pasts.prune(c.at, c.level)
}

// updateAll lets f modify every znode. f must not change a znode's data, ACL or kind.
func (c *content) updateAll(f func(path string, z *state)) {
	for path, p := range c.znodes.each {
		var z state
		c.unpack(path, p, &z)
		f(path, &z)
		// Advancing a negative imported counter can yield 0, which means that there are no children.
		if z.creates == 0 && z.kids.len() > 0 && !isReserved(path) && c.level >= Level6 {
			z.creates = 1
		}
		now := z.store()
		if !now.equal(p) { // otherwise keep p, which may be shared; see decoder.base
			c.znodes.put(path, now)
			c.updateChecksum(path, p, now)
			c.hashDeferred() // now, because the next checkpoint blocks readers
			c.trackCandidate(path, p.packed, now.packed)
			c.znodeBytes += znodeFootprint(path, now) - znodeFootprint(path, p)
		}
	}
}

// supersede raises the zxids and versions of the restored znode z above those of w, the znode that
// it replaces, so that clients never see them decrease. w is nil if the path did not exist. The
// boolean reports whether the backup is from this cluster.
func (z *state) supersede(w *state, zxid tiers.Zxid, l counterGap, same bool) {
	if w == nil {
		z.czxid, z.mzxid, z.pzxid = zxid, zxid, zxid
		z.skipSequence(l)
		return
	}
	acls := z.acl.key != w.acl.key || z.aversion != w.aversion
	others := z.czxid != w.czxid || z.kind != w.kind || z.ttl != w.ttl
	if z.czxid != w.czxid {
		z.czxid = zxid
	}
	if others || z.mzxid != w.mzxid || z.version != w.version || !bytes.Equal(z.data, w.data) {
		z.mzxid = zxid
		z.version = max(z.version, w.version) + 1
	}
	if acls {
		z.aversion = max(z.aversion, w.aversion) + 1
	}
	came := int32(0)
	if z.kids != nil {
		for name := range z.kids.names.all() {
			if w.kids == nil || !w.kids.names.has(name) {
				came++
			}
		}
	}
	if came > 0 || z.kids.len() != w.kids.len() || z.pzxid != w.pzxid {
		z.pzxid = zxid
	}
	z.creates = max(z.creates, w.creates)
	if !same {
		z.skipSequence(l)
	}
	// Count restored children as new creations, so that cversion does not decrease.
	if z.creates < math.MaxInt32-came {
		z.creates += came
	}
}

// Reseed turns the tree into the initial state of a new cluster whose only member has the given
// identity, possibly under a new name. It ends all sessions, advances zxids, sequence numbers and
// member numbers, marks all other members as removed, and clears ConfigPath.
//
// The key must be newly generated for each call. It becomes the cluster's secret, so that members
// and sessions of the old cluster are not accepted. The timestamp is the current time in Unix
// milliseconds. Reseed must be called before the tree is read. It fails if the tree's zxid is too
// large to continue from.
//
// Only one member calls Reseed, and all others receive its result as a snapshot. The new zxid
// therefore need not depend on the feature level.
func (t *Tree) Reseed(at int64, key []byte, identity [16]byte) error {
	if t.zxid < 0 || t.zxid > maxZxid {
		return errZxidTooLarge
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	l := gapSince(t.at, at)
	t.zxid = restoredZxid(t.zxid, 0, t.at, at, key)
	t.at = max(t.at, at)
	t.changes.endAll(t.zxid)
	if t.level >= Level2 { // state that release 0.2.0 saved must open unchanged
		t.discardStagedValues()
	}
	t.key = bytes.Clone(key)
	var last uint32
	for n, m := range t.members {
		m.Rank = RankRemoved
		if m.Identity == identity {
			m.Rank = RankOwn
		}
		t.members[n] = m
		last = max(last, n)
	}
	// Register a placeholder member with a high number, so that new members never reuse a number
	// that was assigned after the state was saved.
	if n := l.member(last); n > last {
		t.members[n] = Member{Rank: RankRemoved}
	}
	t.rehashCluster()
	t.updateAll(func(_ string, z *state) { z.skipSequence(l) })
	config := t.znode(ConfigPath)
	config.data, config.mzxid = []byte{}, t.zxid
	t.set(ConfigPath, config)
	t.history.Reset(uint64(t.zxid))
	t.logs.restart(t.zxid)
	return nil
}
