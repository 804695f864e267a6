package tree

import (
	"bytes"
	"maps"
	"math"
	"slices"

	"github.com/strata-coord/strata/tiers"
)

// A state that was saved comes back into a world that has gone on: txns were acknowledged after it
// that it does not know. What those have given away must not be given again: zxids (a fencing token
// is one), sequence numbers, session ids, member numbers. How many there were can't be known, but
// it can be bounded by the time since the state's last entry, at rates that no cluster reaches. So
// each count leaps:
//
//	zxid              by 2^32 and one for each microsecond, up to the next multiple of 2^32
//	sequence numbers  by 2^16 and one hundred for each second, at most 2^26
//	member numbers    by 16 and one for each hour, at most 1024
//
// As time counts, the same state may come back again and again: each time it leaps further than the
// time before can have gone. In a running cluster above FirstLevel, and in a new one, zxids leap in
// another way: see dawn.
const (
	zxidEpoch       = 1 << 32
	perMilli        = 1000
	centuryMS       = 100 * 365 * 24 * 3600 * 1000
	minSequenceGap  = 1 << 16
	maxSequenceGap  = 1 << 26
	minMemberGap    = 16
	maxMemberGap    = 1024
	maxMemberNumber = 1<<15 - 1 // that fits into a session's id
)

// leap is how far counts go ahead of a saved state, by the milliseconds since its last entry.
type counterGap struct{ ms int64 }

func gapSince(since, now int64) counterGap { return counterGap{min(max(now-since, 0), centuryMS)} }

func (l counterGap) zxid(from tiers.Zxid) tiers.Zxid {
	z := int64(from) + zxidEpoch + l.ms*perMilli
	return tiers.Zxid((z + zxidEpoch - 1) / zxidEpoch * zxidEpoch)
}

func (l counterGap) creates(from int32) int32 {
	n := int64(from) + min(minSequenceGap+l.ms/10, maxSequenceGap)
	if n > math.MaxInt32 {
		return from // there is no room; a sequence ends there in any case
	}
	return int32(n)
}

func (l counterGap) member(from uint32) uint32 {
	more := min(minMemberGap+uint32(l.ms/3_600_000), maxMemberGap)
	return max(from, min(from+more, maxMemberNumber-maxMemberGap))
}

// endAll ends all sessions, with their ephemerals, in commit z. Nobody is told.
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

// ahead makes the sequence numbers of a znode leap, if it may have children. A container must not
// look as if it had had any.
func (z *state) skipSequence(l counterGap) {
	if z.kind != ephemeral && (z.kind != container || z.creates > 0) {
		z.creates = l.creates(z.creates)
	}
}

// follow makes c, which nobody sees yet, the successor of old in the same cluster, in a commit of
// its own. restore names this one:
//
//   - All sessions have ended, those of c and those of old, with their ephemerals.
//   - Members, their numbers, what each has sent and what became of it, the cluster's secret and
//     ConfigPath are those of old: they are of the running members.
//   - The level and the settings are old's, too. What a later level adds to a state is dropped
//     here.
//   - zxid is greater than both's.
//   - Histories go on from old's, with the changes that this commit makes. A path that old knows
//     nothing of brings the one that was saved with it.
//   - A znode that differs from old's of that path was changed in this commit, by its mzxid (or
//     created, by its czxid), its version is above both's, and so are the sequence numbers of its
//     children. A client that has seen either state sees that it has gone on.
func (c *changes) supersede(old *content, at int64, restore [16]byte) {
	// Else it is of another cluster, whose session ids mean nothing here.
	same := len(old.key) > 0 && bytes.Equal(c.key, old.key)
	l := gapSince(c.at, max(at, old.at))
	if old.level == FirstLevel {
		c.zxid = l.zxid(max(c.zxid, old.zxid))
	} else {
		c.zxid = restoredZxid(c.zxid, old.zxid, c.at, max(at, old.at), restore[:])
	}
	c.at = max(c.at, old.at, at)
	c.endAll(c.zxid)
	if !same {
		c.sessions.ended = newEndedSet()
	}
	c.sessions.ended.ids.Or(old.sessions.ended.ids)
	old.sessions.live.each(func(id tiers.SessionID, _ *session) bool {
		c.sessions.ended.add(id)
		return true
	})
	c.level, c.settings = old.level, old.settings
	c.key, c.members, c.writes = old.key, maps.Clone(old.members), old.writes.clone()
	if c.level >= Level2 {
		c.discardStagedValues()
		c.inheritChunks(old)
	}
	c.updateAll(func(path string, z *state) { z.supersede(old.znode(path), c.zxid, l, same) })
	c.inheritHistories(old)
	config := old.znode(ConfigPath)
	config.acl = c.acls.intern(config.acl.Entries)
	c.set(ConfigPath, config)
}

// inherit gives c the histories of old, and makes versions of what differs from old's znodes. A
// path of which old knows nothing keeps the history that c has.
func (c *changes) inheritHistories(old *content) {
	saved := c.pasts
	c.pasts = newPasts()
	if old.pasts.history == nil {
		return
	}
	c.pasts.setRules(old.pasts.history)
	take := func(path string, p *pathHistory) bool {
		c.pasts.put(path, &pathHistory{current: p.current, old: p.old, bytes: p.bytes})
		return true
	}
	old.pasts.all.each(take)
	saved.all.each(func(path string, p *pathHistory) bool {
		if _, known := c.pasts.all.get(path); !known && !old.exists(path) {
			take(path, p)
		}
		return true
	})
	old.znodes.each(func(path string, was packed) bool {
		c.trackChange(path, was)
		return true
	})
	old.pasts.all.each(func(path string, _ *pathHistory) bool {
		if !old.exists(path) && c.exists(path) {
			c.trackChange(path, nil)
		}
		return true
	})
	c.recordVersions(Origin{}, &tiers.Txn{Note: "restored from a backup"})
	c.reset()
	c.pasts.prune(c.at, c.level)
}

// alter has f change all znodes, but for their data, ACLs and kinds.
func (c *content) updateAll(f func(path string, z *state)) {
	c.znodes.each(func(path string, p packed) bool {
		var z state
		c.unpack(path, p, &z)
		f(path, &z)
		c.znodes.put(path, z.pack(c.acls.keyOf(z.acl)))
		return true
	})
}

// after makes z the successor of w (nil: there is none) in commit zxid.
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
	// Those that come back are created once more, so the cversion does not go back.
	if z.creates < math.MaxInt32-came {
		z.creates += came
	}
}

// Rebirth makes the tree the beginning of another cluster, of which the member with that identity
// is the only one yet; it may have another name. All sessions have ended; zxids, sequence numbers
// and member numbers leap ahead; the members of before are out of it, and so is what ConfigPath
// told of them; key is the new cluster's secret, so that neither members nor sessions of the old
// one are taken for its own. at is the time now, milliseconds since the Unix epoch; a key is drawn
// for each rebirth. To be called before anyone reads. Error: there is no room for later zxids.
func (t *Tree) Rebirth(at int64, key []byte, identity [16]byte) error {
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
	// Nobody has the number below the next one: it only holds its place.
	if n := l.member(last); n > last {
		t.members[n] = Member{Rank: RankRemoved}
	}
	t.updateAll(func(_ string, z *state) { z.skipSequence(l) })
	config := t.znode(ConfigPath)
	config.data, config.mzxid = []byte{}, t.zxid
	t.set(ConfigPath, config)
	t.history.Reset(uint64(t.zxid))
	return nil
}
