package mirror

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// routePoll is how often a Tier checks whether a path of Options.Keep still contains another route.
const routePoll = 5 * time.Second

// startPinning keeps the given paths cached until Close, except while they contain another route.
// No member serves a feed for such a path, and a subtree that never loads would hide the parts of
// it that are on disk.
func (t *Tier) startPinning(paths []string) {
	if len(paths) == 0 {
		return
	}
	paths = slices.Clone(paths)
	skipped := t.pin(paths)
	for _, path := range skipped {
		if t.savedWhole(path) {
			t.mirror.Keep(path) // until a member refuses its feed; see Copy.yieldsToRoute
		} else {
			t.mirror.warnContainsRoute(path)
		}
	}

	t.mirror.work.Go(func() {
		for {
			var poll <-chan time.Time
			if len(skipped) > 0 {
				poll = time.After(routePoll)
			}
			select {
			case <-t.unpinned: // the evicted subtree may have served other paths that lie inside it
			case <-poll:
			case <-t.mirror.ctx.Done():
				return
			}
			skipped = t.pin(paths)
		}
	})
}

// pin pins the paths that contain no other route, and returns the rest.
func (t *Tier) pin(paths []string) (skipped []string) {
	for _, path := range paths {
		if t.mirror.containsRoute(path) {
			skipped = append(skipped, path)
		} else {
			t.mirror.Keep(path)
		}
	}
	return skipped
}

// savedWhole reports whether the disk has a valid subtree at path, and no newer part of it. That
// happens if the feed was opened before a route was added below path, because it then continues.
func (t *Tier) savedWhole(path string) bool {
	if _, saved := t.disk.Latest([]string{path}); !saved || t.spansTrees(path) {
		return false
	}
	outside := func(p string) bool { return !tiers.AtOrBelow(p, path) }
	latest, _ := t.disk.Latest(slices.DeleteFunc(slices.Collect(t.disk.Paths()), outside))
	return latest == path
}
