package watch

import "github.com/strata-coord/strata/tiers"

// OneShot reports whether a watch of scope s is removed by its first event.
func OneShot(s tiers.Scope) bool { return s == tiers.ScopeData || s == tiers.ScopeChildren }

// Matches reports whether ev fires a watch of scope s on path.
func Matches(path string, s tiers.Scope, ev *tiers.Event) bool {
	_, matching := matched(ev.Type)
	return matching&scopesOf(s) != 0 &&
		(ev.Path == path || s == tiers.ScopeRecursive && tiers.AtOrBelow(ev.Path, path))
}
