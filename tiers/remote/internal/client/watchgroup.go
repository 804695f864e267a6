package client

import (
	"strconv"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/protocol"
)

// watchGroup is one watch at the member that serves equal watches of many SessionWatchers, so that
// the member's cost does not grow with the clients of an agent. watchTable.mu guards it.
//
// A one-shot group that has not fired proves that its znode was unchanged up to the current
// position of the event stream. A watcher that has read the same version may therefore join it
// without contacting the member. Watches on missing znodes are not shared: a protected znode that
// was created and deleted again consumes the member's watch without an event or a new version.
type watchGroup struct {
	key     groupKey
	number  uint64 // the number of the shared watch on the member
	entries map[*watchEntry]struct{}
	rearmed *protocol.Link // the last connection on which it was rearmed
}

// groupKey identifies watches that receive the same events and can therefore share one watch on the
// member.
type groupKey struct {
	watchKey

	digests string     // the credentials by which the member filters events
	version tiers.Stat // the fields whose change fires a one-shot watch
}

func newGroupKey(at watchKey, caller []tiers.Identity, s *tiers.Stat) groupKey {
	key := groupKey{watchKey: at, digests: encodeDigests(caller)}
	switch at.scope {
	case tiers.ScopeData:
		key.version = tiers.Stat{Czxid: s.Czxid, Mzxid: s.Mzxid, Version: s.Version}
	case tiers.ScopeChildren:
		key.version = tiers.Stat{
			Czxid: s.Czxid, Pzxid: s.Pzxid, Cversion: s.Cversion, NumChildren: s.NumChildren,
		}
	}
	return key
}

func encodeDigests(caller []tiers.Identity) string {
	var b []byte
	for _, id := range caller {
		if id.Scheme == "digest" {
			b = strconv.AppendQuote(b, id.ID)
		}
	}
	return string(b)
}

func (g *watchGroup) add(a *watchEntry) { g.entries[a], a.group = struct{}{}, g }

// memberNumber returns the number that identifies the watch on the member, which several local
// watches may share. The caller must hold watchTable.mu.
func (a *watchEntry) memberNumber() uint64 {
	if a.group != nil {
		return a.group.number
	}
	return a.number
}

// share lets identical watches use one watch on the member. It adds a newly confirmed watch, which
// may be nil, to a matching group, or starts a group with it. s is the Stat of the watched znode.
func (ws *watchTable) share(a *watchEntry, s *tiers.Stat) {
	if a == nil || ws.contract(a.path).Linearizable {
		return
	}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	_, isSession := a.owner.watcher.(tiers.SessionWatcher)
	if !isSession || a.missing || a.partial || a.replaced || ws.byNumber[a.number] != a ||
		a.link != ws.link {
		return
	}
	key := newGroupKey(a.watchKey, a.caller, s)
	g := ws.joinable[key]
	if g == nil {
		g = &watchGroup{key: key, number: a.number, entries: make(map[*watchEntry]struct{})}
		ws.joinable[key], ws.groups[g.number] = g, g
	} else {
		ws.unwatchAtMember(a.number)
	}
	g.add(a)
}

// join lets w share an identical watch that is already set on the member, and reports whether there
// was one.
func (ws *watchTable) join(w tiers.Watcher, caller []tiers.Identity, key groupKey) bool {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	g := ws.joinable[key]
	if _, isSession := w.(tiers.SessionWatcher); g == nil || !isSession {
		return false
	}
	if o := ws.watchers[w]; o != nil && o.live[key.watchKey] != nil {
		return o.live[key.watchKey].group == g
	}
	a := ws.add(w, key.watchKey)
	a.caller = caller
	a.owner.unconfirmed--
	a.owner.live[a.watchKey] = a
	g.add(a)
	return true
}

// claimRearm returns the number that identifies a watch on the member, and whether the caller must
// restore the watch on the new connection l. That is unnecessary if the watch was removed, or if it
// shares a one-shot watch that has already been restored.
func (ws *watchTable) claimRearm(a *watchEntry, l *protocol.Link) (number uint64, needed bool) {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if g := a.group; g != nil && a.once() {
		needed = len(g.entries) > 0 && g.rearmed != l
		g.rearmed = l
		return g.number, needed
	}
	return a.number, ws.byNumber[a.number] == a
}

// served appends to the slice all local watches that share the member's watch with the given
// number. The caller must hold ws.mu.
func (ws *watchTable) served(as []*watchEntry, number uint64) []*watchEntry {
	if g := ws.groups[number]; g != nil {
		for a := range g.entries {
			as = append(as, a)
		}
	} else if a := ws.byNumber[number]; a != nil && a.group == nil {
		as = append(as, a)
	}
	return as
}

// remove removes a local watch, and reports whether no other watch still shares its watch on the
// member. The caller must hold ws.mu.
func (ws *watchTable) remove(a *watchEntry) (unused bool) {
	delete(ws.byNumber, a.number)
	if a.owner.live[a.watchKey] == a {
		delete(a.owner.live, a.watchKey)
	}
	g := a.group
	if g == nil {
		return true
	}
	if delete(g.entries, a); len(g.entries) > 0 {
		return false
	}
	if delete(ws.groups, g.number); ws.joinable[g.key] == g {
		delete(ws.joinable, g.key)
	}
	return true
}

// unwatchAtMember asks the member to remove the watch that is registered under the given number.
// The caller must hold ws.mu.
func (ws *watchTable) unwatchAtMember(number uint64) {
	if ws.link != nil {
		ws.link.Send(protocol.Message{Kind: protocol.KindUnwatch, Number: number})
	}
}
