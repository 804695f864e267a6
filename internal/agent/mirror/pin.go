package mirror

import (
	"slices"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// routePoll is how often a Tier checks whether a path of Options.Keep still contains another route.
const routePoll = 5 * time.Second

// serviceSettingsPath is the parent of the znodes that hold the policies and drains of services.
const serviceSettingsPath = tiers.OwnPath + "/services"

// startPinning keeps the given paths cached until Close, except while they contain another route.
// No member serves a feed for such a path, and a subtree that never loads would hide the parts of
// it that are on disk.
//
// It also keeps the settings of services cached, because an offline agent would otherwise return
// the instances of a fail-closed service, and drained ones. A service can have any path, so that
// begins immediately if there are paths, and otherwise once a cached subtree may hold services.
func (t *Tier) startPinning(paths []string) {
	foundServices := t.mirror.foundServices
	if len(paths) > 0 {
		paths = append(slices.Clone(paths), serviceSettingsPath)
		foundServices = nil
	}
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
			case <-foundServices:
				paths = []string{serviceSettingsPath}
				foundServices = nil
			case <-poll:
			case <-t.mirror.ctx.Done():
				return
			}
			skipped = t.pin(paths)
		}
	})
}

// mayHoldServices reports whether c is on an eventual route, or has an application's ephemeral
// znodes. Only the run goroutine may call it.
func (c *Copy) mayHoldServices() bool {
	return !c.replicated || len(c.owners) > 0 && !tiers.AtOrBelow(c.path, tiers.OwnPath)
}

// pin pins the paths that contain no other route, and returns the rest.
func (t *Tier) pin(paths []string) (skipped []string) {
	for _, path := range paths {
		if t.up.containsRoute(path) {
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
	if _, saved := t.disk.Latest([]string{path}); !saved || t.up.spansTrees(path) {
		return false
	}
	outside := func(p string) bool { return !tiers.AtOrBelow(p, path) }
	latest, _ := t.disk.Latest(slices.DeleteFunc(slices.Collect(t.disk.Paths()), outside))
	return latest == path
}
