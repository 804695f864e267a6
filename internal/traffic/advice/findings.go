package advice

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Findings returns the inefficient access patterns that were detected, starting with those that
// involve the most requests. The argument limits their number.
func (a *Adviser) Findings(limit int) []Finding { return a.since(time.Time{}, limit) }

// since is like [Adviser.Findings], but omits patterns that were last observed before the given
// time.
func (a *Adviser) since(begin time.Time, limit int) []Finding {
	all := slices.Concat(a.readFindings(), a.clientFindings(), a.writeFindings(), a.sizeFindings())
	all = slices.DeleteFunc(all, func(f finding) bool { return f.last.Before(begin) })
	found := merge(all)
	return found[:min(len(found), limit)]
}

// each calls f for every cache entry without changing the eviction order.
func each[K comparable, V any](l simplelru.LRUCache[K, *V], f func(K, *V)) {
	for _, k := range l.Keys() {
		if v, ok := l.Peek(k); ok {
			f(k, v)
		}
	}
}

func (a *Adviser) readFindings() (all []finding) {
	// A client that is reported for reading all children of a znode is not also reported for
	// polling each of them.
	whole := make(map[clientPath]*listing)
	each(a.lists, func(at sessionPath, l *listing) {
		x := *l
		x.endRound()
		if x.rounds == 0 {
			return
		}
		if sum := whole[at.clientPath]; sum != nil {
			sum.merge(&x)
		} else {
			whole[at.clientPath] = &x
		}
	})
	for at, l := range whole {
		if l.rounds < rounds && l.reading < manyReads {
			delete(whole, at)
			continue
		}
		children := "the children"
		if l.size > 0 {
			children = fmt.Sprintf("%d children", l.size)
		}
		all = append(all, finding{ReadingAll, at.path, &at.clientKey, l.last, l.reading,
			fmt.Sprintf("reads %s of %s one by one, %s", children, at.path,
				formatCount(l.rounds, !a.partly.IsZero()))})
	}
	polls := make(map[clientPath]*series) // for each client and path, the session that reads most
	each(a.reads, func(at sessionPath, s *series) {
		large := a.large.Contains(at.clientPath) // reported as LargeValues instead
		if s.isPattern() && !large && whole[at.clientPath] == nil &&
			whole[clientPath{at.clientKey, parent(at.path)}] == nil &&
			(polls[at.clientPath] == nil || polls[at.clientPath].count < s.count) {
			polls[at.clientPath] = s
		}
	})
	for at, s := range polls {
		all = append(all, finding{Polling, at.path, &at.clientKey, s.lastSeen(), s.count,
			fmt.Sprintf("reads %s %s, without a watch", at.path, s.text(a.partly))})
	}
	each(a.failures, func(f failure, s *series) {
		if f.errorCode == "Unimplemented" && !reads(f.op) {
			all = append(all, finding{Refused, f.path, &f.clientKey, s.lastSeen(), s.count,
				fmt.Sprintf("sends %s requests that the route of %s refuses", f.op, f.path)})
		} else if s.isPattern() {
			all = append(all, finding{Failing, f.path, &f.clientKey, s.lastSeen(), s.count,
				fmt.Sprintf("gets error %s from %s on %s, %s", f.errorCode, f.op, f.path,
					s.text(a.partly))})
		}
	})
	return all
}

func (a *Adviser) clientFindings() (all []finding) {
	// A client connects before it sends its tag, so it can be counted both with and without one.
	// Avoid reporting it twice: skip the untagged entry of an address that has a tagged client in a
	// reconnect loop.
	tagged := make(map[netip.Addr]bool)
	each(a.connects, func(client clientKey, c *connectStats) {
		tagged[client.addr] = tagged[client.addr] || client.tag != "" && c.all.isPattern()
	})
	each(a.connects, func(client clientKey, c *connectStats) {
		if client.tag == "" && tagged[client.addr] {
			return
		}
		if c.left.isPattern() && c.opened.isPattern() {
			n := min(c.left.count, c.opened.count)
			all = append(all, finding{OpenSessions, "", &client, c.left.last, n,
				fmt.Sprintf(
					"disconnects without closing its session, %s", c.left.text(a.partly))})
		}
		if c.isPattern() {
			all = append(all, finding{Reconnecting, "", &client, c.all.last, c.all.count,
				"connects " + c.all.text(a.partly)})
		}
	})
	if s := &a.storms; s.count > 0 {
		all = append(all, finding{Storms, "", nil, s.last, int64(s.peak), fmt.Sprintf(
			"up to %d clients connect within %v, %s", s.peak, stormTime,
			formatCount(int64(s.count), false))})
	}
	each(a.ignored, func(at clientPath, s *series) {
		all = append(all, finding{BlindClaims, at.path, &at.clientKey, s.lastSeen(), s.count,
			fmt.Sprintf(
				"fails to create the ephemeral znode %s because it already exists, and does not check its owner",
				at.path)})
	})
	each(a.locks, func(path string, q *queue) {
		if !q.crowded() {
			return
		}
		for client, n := range q.clients {
			all = append(all, finding{OneLock, path, &client, q.last, n, fmt.Sprintf(
				"waits for the heavily contended lock %s", path)})
		}
	})
	return all
}

func (a *Adviser) writeFindings() (all []finding) {
	each(a.writes, func(path string, w *writeStats) {
		if w.idle >= minRepeats && w.idle*2 >= w.writes {
			often := fmt.Sprintf("%d of %d times", w.idle, w.writes)
			if !a.partly.IsZero() {
				often = formatCount(w.idle, true)
			}
			all = append(all, finding{IdleWrites, path, &w.client, w.last, w.idle,
				fmt.Sprintf("rewrites %s with an unchanged value, %s", path, often)})
		}
	})
	return all
}

func (a *Adviser) sizeFindings() (all []finding) {
	each(a.large, func(at clientPath, s *transferStats) {
		all = append(all, finding{LargeValues, at.path, &at.clientKey, s.lastSeen(), s.count,
			fmt.Sprintf("%s the large value %s (%d KiB), %s",
				s.verb(), at.path, s.bytes>>10, s.text(a.partly))})
	})
	each(a.wide, func(at clientPath, s *transferStats) {
		all = append(all, finding{WideParents, at.path, &at.clientKey, s.lastSeen(), s.count,
			fmt.Sprintf("lists the children of %s (%d KiB per response), %s", at.path, s.bytes>>10,
				s.text(a.partly))})
	})
	return all
}
