package sessionorder

import (
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
)

const cachedA, cachedB = readonlyRoute + firstValue, readonlyRoute + secondValue

// connectToCache starts a script on a readonly route.
func connectToCache() scripted {
	s := newScript()
	s.groups[0] = &group{dirs: []string{readonlyRoute}, setup: setupSteps(readonlyRoute)}
	return s.connect(1)
}

// setOffline sets whether the agent is offline during the next request.
func (c scripted) setOffline(offline bool) {
	c.clock += 2 * offlinePoll
	if offline {
		c.offline = map[int][]time.Duration{c.node: {c.now()}}
	}
}

func TestOlderStateIsAllowedOnlyAtOfflineAgent(t *testing.T) {
	for _, offline := range []bool{false, true} {
		c := connectToCache()
		c.get(cachedA, c.change(jute.OpSetData, cachedA))
		c.setOffline(offline)
		c.get(cachedA, nil)
		if got := check(&c.history); (len(got) == 0) != offline {
			t.Errorf("offline: %t: violations = %v, want one only while online", offline, got)
		}
	}
}

func TestReadBetweenEventsOfOneWriteMustBeOfflineAndOlder(t *testing.T) {
	for _, offline := range []bool{false, true} {
		for _, showsWrite := range []bool{false, true} {
			c := connectToCache()
			c.getAndWatch(cachedA, nil)
			c.getAndWatch(cachedB, nil)
			write := c.change(jute.OpSetData, cachedA, cachedB)
			c.event(nodeDataChanged, cachedA)
			c.setOffline(offline)
			if showsWrite {
				c.get(cachedB, write)
			} else {
				c.watchMissing(readonlyRoute + "/missing")
			}
			c.event(nodeDataChanged, cachedB)
			if got, valid := check(&c.history), offline && !showsWrite; (len(got) == 0) != valid {
				t.Errorf("offline: %t, shows the write: %t: violations = %v, want none: %t",
					offline, showsWrite, got, valid)
			}
		}
	}
}

func TestRepeatedEventNeedsWatchRenewedOfflineAfterChange(t *testing.T) {
	for _, flaw := range []string{"", "online", "not renewed", "later change", "lost event"} {
		c := connectToCache()
		c.getAndWatch(cachedB, nil)
		if flaw != "not renewed" {
			c.getAndWatch(cachedA, nil)
		}
		if flaw != "later change" {
			c.change(jute.OpSetData, cachedA)
		}
		c.setOffline(flaw != "online")
		c.getAndWatch(cachedA, nil)
		if flaw == "later change" {
			c.change(jute.OpSetData, cachedA)
		}

		c.event(nodeDataChanged, cachedA)
		c.event(nodeDataChanged, cachedA)
		if flaw == "lost event" {
			c.get(cachedB, c.change(jute.OpSetData, cachedB))
		}
		if got := check(&c.history); (len(got) == 0) != (flaw == "") {
			t.Errorf("flaw %q: violations = %v, want none only without a flaw", flaw, got)
		}
	}
}

func TestOlderStateAfterReconnectNeedsLoweredZxidAndLostQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		server func(scripted)
		mayLag bool
	}{
		"quorum":               {func(scripted) {}, false},
		"read-only":            {func(c scripted) { c.readOnly = true }, true},
		"agent without quorum": {func(c scripted) { c.failovers = append(c.failovers, c.dialed) }, true},
		"restarted member":     {func(c scripted) { c.quorumless = true }, true},
		"later failover":       {scripted.failOver, false},
	} {
		for _, lowered := range []bool{false, true} {
			c := connectToCache()
			c.get(cachedA, c.change(jute.OpSetData, cachedA))
			c.heldBack = lowered
			c = c.reconnect()
			tc.server(c)
			c.get(cachedA, nil)
			if got, valid := check(&c.history), lowered && tc.mayLag; (len(got) == 0) != valid {
				t.Errorf("%s, lowered zxid: %t: violations = %v, want none: %t", name, lowered, got, valid)
			}
		}
	}
}

func TestOnlyOtherZnodesCanPassUnrestoredWatchDuringOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		path                    string
		atRestore, atRead, want bool // when the agent has no quorum, and whether the read is valid
	}{
		"other znode":     {cachedB, true, true, true},
		"watched znode":   {cachedA, true, true, false},
		"later outage":    {cachedB, false, true, false},
		"quorum returned": {cachedB, true, false, false},
	} {
		c := connectToCache()
		c.getAndWatch(cachedA, nil)
		write := c.change(jute.OpSetData, cachedA, cachedB)
		c = c.reconnect(watch{dataWatch, cachedA})
		if tc.atRestore {
			c.failovers = append(c.failovers, c.dialed)
		}
		for _, path := range []string{cachedB, tc.path} {
			if r := c.get(path, write); tc.atRead {
				c.failovers = append(c.failovers, r.answered)
			}
		}
		if got := check(&c.history); (len(got) == 0) != tc.want {
			t.Errorf("%s: violations = %v, want none: %t", name, got, tc.want)
		}
	}
}

func TestOnlyCachedZnodesCanPassUnrestoredStrongWatch(t *testing.T) {
	const watched, other = strongRoute + firstValue, strongRoute + secondValue
	for path, want := range map[string]bool{cachedA: true, other: false, watched: false} {
		s := newScript()
		s.groups[0] = &group{
			dirs:  []string{strongRoute, readonlyRoute},
			setup: slices.Concat(setupSteps(strongRoute), setupSteps(readonlyRoute)),
		}
		c := s.connect(1)
		c.getAndWatch(watched, nil)
		write := c.change(jute.OpSetData, cachedA, watched, other)
		c = c.reconnect(watch{dataWatch, watched})
		c.failovers = append(c.failovers, c.dialed)
		c.failovers = append(c.failovers, c.get(path, write).answered)
		if got := check(&c.history); (len(got) == 0) != want {
			t.Errorf("read of %s: violations = %v, want none: %t", path, got, want)
		}
	}
}

func TestLockHolderMustNotReadOlderStateAtOfflineAgent(t *testing.T) {
	createEphemeral := func(code jute.Code) func(scripted) {
		return func(c scripted) {
			c.group = nil
			c.respond(c.send(jute.OpCreate, ephemeralDir+"/0"), code)
		}
	}
	for name, tc := range map[string]struct {
		begin                  func(scripted)
		readOnly, locked, want bool // want is set if the older state is valid
	}{
		"ZooKeeper holder": {begin: createEphemeral(jute.CodeOK)},
		"failed create":    {begin: createEphemeral(jute.CodeNodeExists), want: true},
		"read-only mode":   {begin: createEphemeral(jute.CodeOK), readOnly: true, want: true},
		"Go holder":        {begin: func(scripted) {}, locked: true},
	} {
		c := connectToCache()
		tc.begin(c)
		c.get(cachedA, c.change(jute.OpSetData, cachedA))
		c = c.reconnect()
		c.readOnly = tc.readOnly
		c.setOffline(true)
		c.get(cachedA, nil).locked = tc.locked
		if got := check(&c.history); (len(got) == 0) != tc.want {
			t.Errorf("%s: violations = %v, want none: %t", name, got, tc.want)
		}
	}
}

func TestOfflineAgentMustNotRepeatDeletionThatPrecedesWatch(t *testing.T) {
	const path = readonlyRoute + toggled
	for _, offline := range []bool{false, true} {
		c := connectToCache()
		c.change(jute.OpCreate, path)
		c.change(jute.OpDelete, path)
		c.getAndWatch(path, c.change(jute.OpCreate, path))
		c.heldBack = true
		c = c.reconnect(watch{dataWatch, path})
		c.setOffline(offline)
		c.event(nodeDeleted, path)
		if got := check(&c.history); (len(got) > 0) != offline {
			t.Errorf("offline: %t: violations = %v, want one only while offline", offline, got)
		}
	}
}

func TestDeletionMayPassItsRestoredWatchOnlyAtOfflineAgent(t *testing.T) {
	for _, offline := range []bool{false, true} {
		c := connectToCache()
		c.getAndWatch(cachedA, nil)
		c.change(jute.OpDelete, cachedA)
		write := c.change(jute.OpSetData, cachedB)
		c.setOffline(offline)
		c = c.reconnect(watch{dataWatch, cachedA})
		c.failovers = append(c.failovers, c.dialed, c.get(cachedB, write).answered)
		r := c.send(jute.OpGetData, cachedA)
		c.respond(r, jute.CodeNoNode, observation{path: cachedA})
		c.failovers = append(c.failovers, r.answered)
		c.event(nodeDeleted, cachedA)
		if got := check(&c.history); (len(got) == 0) != offline {
			t.Errorf("offline: %t: violations = %v, want one only while online", offline, got)
		}
	}
}
