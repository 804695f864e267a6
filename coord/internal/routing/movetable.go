package routing

import (
	"slices"

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/strong"
)

// prepareMove adjusts the strong and eventual tiers to the current phase of a move between them,
// before the routes of s take effect. It blocks writes during the copy, and ensures that only the
// tier that serves a path fires watch events for it.
func (r *Table) prepareMove(was, s *Settings) {
	if s.Move == nil {
		if was.Move != nil {
			strong.Mute(r.strong, nil)
			r.importer.Mute(nil)
		}
		return
	}
	if len(s.Closed) > 0 {
		m := s.Move
		r.Router.GuardWrites(func(path string) error {
			if m.has(path) {
				return errRouteChanging
			}
			return nil
		})
	}
	var moved func(string) bool
	if s.switched() {
		moved = s.Move.has
		r.importer.HideEnded() // the strong tree has already deleted these znodes
	}
	strong.Mute(r.strong, moved)
	routes := slices.Clone(s.Routes)
	r.importer.Mute(func(path string) bool { return Lookup(routes, path).tree() != TierEventual })
}

// transferWatches moves the watches on moved paths from the strong to the eventual tree. It is
// called when the new routes take effect, with first set, and again later for the watches set by
// reads that were then in flight.
func (r *Table) transferWatches(m *Move, first bool) {
	r.transferring.Lock()
	defer r.transferring.Unlock()
	prefixes := m.prefixes()
	var watches []movedWatch
	r.strong.EachWatch(func(w tiers.Watcher, path string) {
		watches = append(watches, movedWatch{watcher: w, path: path})
	})
	for _, x := range watches {
		w, path, moved := x.watcher, x.path, m.has(x.path)
		if !moved && !slices.ContainsFunc(prefixes,
			func(p string) bool { return isAtOrBelow(p, path) }) {
			continue
		}
		v, err := r.strong.ReadLocal(tiers.Query{Path: path, Want: tiers.WantData,
			Caller: []tiers.Identity{{Scheme: "super"}}})
		for scope := tiers.ScopeData; scope < tiers.ScopeAny; scope++ {
			switch {
			case scope != tiers.ScopeRecursive || moved && !m.staysAbove(path):
				if moved && r.strong.Unwatch(w, path, scope) {
					r.importer.AdoptWatch(w, path, scope, err == nil)
				}
			// The remaining cases are recursive watches on a subtree that is partly in the strong
			// tier and partly in the eventual tier.
			case !r.strong.HasWatch(w, path, scope), !first && r.eventual.HasWatch(w, path, scope):
			case Lookup(m.To, path).tree() == TierEventual:
				r.importer.AdoptWatch(w, path, scope, err == nil || !moved)
			default:
				_ = r.eventual.AddWatch(path, scope, w) // it cannot fail
				w.Notify(tiers.Event{Type: tiers.NodeDataChanged, Path: path, Zxid: v.Zxid,
					Data: v.Data, ACL: r.strongACL(path)})
			}
		}
	}
}

// strongACL returns the ACL of a znode in the strong tree, or the open ACL if it does not exist.
func (r *Table) strongACL(path string) []tiers.ACL {
	acl := tiers.OpenACL
	strong.Walk(r.strong, path, func(z *strong.Znode) bool {
		acl = z.ACL
		return false
	})
	return acl
}
