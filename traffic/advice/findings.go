package advice

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// Findings are the habits that cost most, at most that many.
func (a *Adviser) Findings(most int) []Finding { return a.Since(time.Time{}, most) }

// Since is Findings of habits of which there was a sign after that time.
func (a *Adviser) Since(begin time.Time, most int) []Finding {
	all := slices.Concat(a.ofReads(), a.ofClients(), a.ofWrites(), a.ofSizes())
	all = slices.DeleteFunc(all, func(f finding) bool { return f.last.Before(begin) })
	found := merge(all)
	return found[:min(len(found), most)]
}

// each calls f for all that is kept.
func each[K comparable, V any](l *simplelru.LRU[K, *V], f func(K, *V)) {
	for _, k := range l.Keys() {
		if v, ok := l.Peek(k); ok {
			f(k, v)
		}
	}
}

func (a *Adviser) ofReads() (all []finding) {
	whole := make(map[place]*listing) // who reads all children of a path is not told of each
	each(a.lists, func(at look, l *listing) {
		x := *l
		if x.round(); x.rounds == 0 {
			return
		}
		if sum := whole[at.place]; sum != nil {
			sum.join(&x)
		} else {
			whole[at.place] = &x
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
		all = append(all, finding{ReadingAll, at.path, &at.who, l.last, l.reading,
			fmt.Sprintf("reads %s of %s one by one, %s", children, at.path,
				times(l.rounds, !a.partly.IsZero()))})
	}
	polls := make(map[place]*series) // that of the session which reads most
	each(a.reads, func(at look, s *series) {
		large := a.large.Contains(at.place) // of that is told below
		if s.habit() && !large && whole[at.place] == nil &&
			whole[place{at.who, parent(at.path)}] == nil &&
			(polls[at.place] == nil || polls[at.place].count < s.count) {
			polls[at.place] = s
		}
	})
	for at, s := range polls {
		all = append(all, finding{Polling, at.path, &at.who, s.sign(), s.count,
			fmt.Sprintf("reads %s %s, without a watch", at.path, s.text(a.partly))})
	}
	each(a.failures, func(f failure, s *series) {
		if s.habit() {
			all = append(all, finding{Failing, f.path, &f.who, s.sign(), s.count,
				fmt.Sprintf("gets error %s from %s on %s, %s", f.why, f.op, f.path,
					s.text(a.partly))})
		}
	})
	return all
}

func (a *Adviser) ofClients() (all []finding) {
	tagged := make(map[netip.Addr]bool) // who has said a tag later may seem to be another client
	each(a.comings, func(client who, c *comings) {
		tagged[client.addr] = tagged[client.addr] || client.tag != "" && c.all.habit()
	})
	each(a.comings, func(client who, c *comings) {
		if client.tag == "" && tagged[client.addr] {
			return
		}
		if c.left.habit() && c.opened.habit() {
			n := min(c.left.count, c.opened.count)
			all = append(all, finding{OpenSessions, "", &client, c.left.last, n,
				fmt.Sprintf(
					"disconnects without closing its session, %s", c.left.text(a.partly))})
		}
		if c.habit() {
			all = append(all, finding{Reconnecting, "", &client, c.all.last, c.all.count,
				"connects " + c.all.text(a.partly)})
		}
	})
	if s := &a.storms; s.count > 0 {
		all = append(all, finding{Storms, "", nil, s.last, int64(s.most), fmt.Sprintf(
			"up to %d clients connect within %v, %s", s.most, stormTime,
			times(int64(s.count), false))})
	}
	each(a.ignored, func(at place, s *series) {
		all = append(all, finding{BlindClaims, at.path, &at.who, s.sign(), s.count,
			fmt.Sprintf(
				"fails to create the ephemeral znode %s because it already exists, and does not "+
					"check its owner",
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

func (a *Adviser) ofWrites() (all []finding) {
	each(a.writes, func(path string, w *writing) {
		if w.idle >= often && w.idle*2 >= w.writes {
			often := fmt.Sprintf("%d of %d times", w.idle, w.writes)
			if !a.partly.IsZero() {
				often = times(w.idle, true)
			}
			all = append(all, finding{IdleWrites, path, &w.client, w.last, w.idle,
				fmt.Sprintf("rewrites %s with an unchanged value, %s", path, often)})
		}
	})
	return all
}

func (a *Adviser) ofSizes() (all []finding) {
	each(a.large, func(at place, s *size) {
		all = append(all, finding{LargeValues, at.path, &at.who, s.sign(), s.count, fmt.Sprintf(
			"%s the large value %s (%d KiB), %s",
			s.does(), at.path, s.bytes>>10, s.text(a.partly))})
	})
	each(a.wide, func(at place, s *size) {
		all = append(all, finding{WideParents, at.path, &at.who, s.sign(), s.count, fmt.Sprintf(
			"lists the children of %s (%d KiB per response), %s", at.path, s.bytes>>10,
			s.text(a.partly))})
	})
	return all
}
