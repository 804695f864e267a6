package mirror

import (
	"context"
	"strings"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// maxAsked bounds what is remembered of reads that had no copy.
const maxAsked = 1024

// tops returns what a copy for path may begin at, the widest first: what is directly below the
// route comes first, such as the directory of a service. None: the path is not copied unless it is
// asked for. With a disk, a route itself is copied when that is read. From another's memory there
// is a copy of the path alone: that one may have no more. Pieces of large values are remembered one
// by one.
func (t *Tier) tops(path string) (all []string) {
	if t.room < 0 || t.up.Contract(path).Linearizable || tiers.AtOrBelow(path, tiers.PiecesPath) {
		return nil
	}
	if t.up.FeedsOnly() {
		return []string{path}
	}
	for _, prefix := range t.up.Prefixes() {
		if !tiers.AtOrBelow(path, prefix) {
			continue
		}
		if path == prefix && t.disk != nil {
			return []string{path}
		}
		for end := len(strings.TrimSuffix(prefix, "/")); end < len(path); {
			next := strings.IndexByte(path[end+1:], '/')
			if next < 0 {
				next = len(path) - end - 1
			}
			if end += 1 + next; end > 1 {
				all = append(all, path[:end])
			}
		}
		break
	}
	return all
}

// stored returns where the copy begins by which the disk knows path best; false: it does not.
func (t *Tier) stored(path string) (top string, ok bool) {
	tops := t.tops(path)
	if len(tops) == 0 || t.disk == nil {
		return "", false
	}
	for top := tops[0]; top != "/"; tops = append(tops, top) { // more may have been asked for
		top = tiers.ParentPath(top)
	}
	return t.disk.Latest(tops)
}

// use returns the copy that has path, and begins one if that is possible.
func (t *Tier) use(path string) *Copy {
	t.coalesce(path)
	if c := t.mirror.Find(path); c != nil {
		return c
	}
	tops := t.tops(path)
	if top, ok := t.stored(path); ok {
		tops = []string{top}
	}
	for _, top := range tops {
		if c := t.mirror.Use(top); c != nil {
			return c
		}
	}
	return nil
}

// want notes a read that no copy has answered. Who reads again, or watches, gets a copy; with a
// disk, everybody does: the next start may need what was read once.
func (t *Tier) want(path string, watches bool) {
	if c := t.mirror.Find(path); c != nil {
		c.noteWanted(path)
		return
	}
	tops := t.tops(path)
	if len(tops) == 0 {
		return
	}
	if !watches && t.disk == nil {
		now := time.Now()
		t.mu.Lock()
		last, again := t.asked[tops[0]]
		if len(t.asked) >= maxAsked {
			clear(t.asked)
		}
		t.asked[tops[0]] = now
		t.mu.Unlock()
		if !again || now.Sub(last) > idleTime {
			return
		}
	}
	if c := t.use(path); c != nil {
		c.noteWanted(path)
	}
}

// prepare returns when there is a copy of path that shows all that this program was told. It
// returns false if there is none in time.
func (t *Tier) prepare(ctx context.Context, path string) bool {
	c := t.use(path)
	if c == nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, firstState)
	defer cancel()
	if !c.Wait(ctx) {
		if !c.coalesced && !t.up.FeedsOnly() || c.path == path {
			return false
		}
		if c = t.mirror.Split(path); c == nil || !c.Wait(ctx) {
			return false
		}
	} else if c.coalesced && c.mayHide(path) && !t.offline() {
		// A copy of only path can prove that it is missing.
		if c = t.mirror.split(path, true); c == nil || !c.Wait(ctx) {
			return false
		}
	}
	return c.catchUp(ctx)
}

// AddWatch arms the watch in a copy if one covers it and provides the order and the access rights
// that the watcher needs. Otherwise it arms the watch at the member.
func (t *Tier) AddWatch(path string, scope tiers.Scope, w tiers.Watcher) error {
	if t.holds(path, scope) && !t.needsMember(w, path, scope, identitiesOf(w)) {
		if t.prepare(context.Background(), path) && t.mirror.AddWatch(path, scope, w) {
			return nil
		}
	} else if t.holds(path, scope) {
		t.want(path, true) // watched znodes stay readable offline
	}
	err := t.up.AddWatch(path, scope, w)
	if err == nil {
		t.observeArmed(w, path, scope)
	}
	return err
}

// holds tells whether copies have all that a watch is about.
func (t *Tier) holds(path string, scope tiers.Scope) bool {
	if t.up.Contract(path).Linearizable || !tiers.ValidPath(path) {
		return false
	}
	return scope != tiers.ScopeRecursive || !t.spansRoutes(path)
}

// HasWatch reports whether w has that watch.
func (t *Tier) HasWatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	return t.mirror.HasWatch(w, path, scope) || t.up.HasWatch(w, path, scope)
}

// WatchesOf counts the watches that w has in copies.
func (t *Tier) WatchesOf(w tiers.Watcher) int { return t.mirror.WatchesOf(w) }

// Unwatch removes watches of w.
func (t *Tier) Unwatch(w tiers.Watcher, path string, scope tiers.Scope) bool {
	t.moving.RLock()
	defer t.moving.RUnlock()
	here := t.mirror.Unwatch(w, path, scope)
	return t.up.Unwatch(w, path, scope) || here
}

// Sessions returns the session table of the tree above, as it goes with t.
func (t *Tier) Sessions(above tiers.SafeSessions) tiers.SafeSessions {
	s := &sessions{above, t}
	if seen, ok := above.(tiers.SeenSessions); ok {
		return struct {
			*sessions
			tiers.SeenSessions
		}{s, seen}
	}
	return s
}

type sessions struct {
	tiers.SafeSessions

	t *Tier
}

// Close ends a session. Later reads here do not show what it owned.
func (s *sessions) Close(ctx context.Context, l tiers.Lease) *tiers.Pending {
	in := s.SafeSessions.Close(ctx, l)
	p := tiers.Relay(in)
	in.Then(func(r tiers.Receipt, err error) {
		if err != nil {
			p.Complete(r, err)
			return
		}
		s.t.behindEvents(s.t.mirror.Copies(), ended(l.ID), true, func() { p.Complete(r, err) })
	})
	return p
}
