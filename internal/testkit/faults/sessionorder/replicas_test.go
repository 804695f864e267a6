package sessionorder

import (
	"testing"
	"time"

	"github.com/strata-coord/strata/zkcompat/jute"
)

func TestChangeOfReplicaRequiresEvent(t *testing.T) {
	for _, fires := range []bool{false, true} {
		s := newScript()
		c := s.connect(1)
		c.group = &group{
			dirs: []string{eventualRoute}, owner: c.connection, eventual: true, sources: []Source{{Member: "a"}},
		}
		s.groups = append(s.groups, c.group)
		older, newer := c.send(jute.OpCreate, eventualRoute), c.send(jute.OpSetData, eventualRoute)
		c.getAndWatch(eventualRoute, newer)
		if fires {
			c.event(nodeDataChanged, eventualRoute)
		}
		c.get(eventualRoute, older)
		if got := check(&s.history); (len(got) == 0) != fires {
			t.Errorf("event sent: %t: violations = %v, want one only without the event", fires, got)
		}
	}
}

func TestOlderStateIsAllowedOnlyAtOfflineAgent(t *testing.T) {
	const path = readonlyRoute + firstValue
	for _, offline := range []bool{false, true} {
		s := newScript()
		s.groups[0] = &group{dirs: []string{readonlyRoute}, setup: setupSteps(readonlyRoute)}
		c := s.connect(1)
		c.get(path, s.change(jute.OpSetData, path))
		if offline {
			s.offline = map[int][]time.Duration{c.node: {s.now()}}
		}
		c.get(path, nil)
		if got := check(&s.history); (len(got) == 0) != offline {
			t.Errorf("offline: %t: violations = %v, want one only while online", offline, got)
		}
	}
}

func TestOlderStateAfterReconnectNeedsLoweredZxidAndLostQuorum(t *testing.T) {
	const path = readonlyRoute + firstValue
	for _, lowered := range []bool{false, true} {
		for _, readOnly := range []bool{false, true} {
			s := newScript()
			s.groups[0] = &group{dirs: []string{readonlyRoute}, setup: setupSteps(readonlyRoute)}
			c := s.connect(1)
			c.get(path, s.change(jute.OpSetData, path))
			c.heldBack = lowered
			c = c.reconnect()
			c.readOnly = readOnly
			c.get(path, nil)
			if got := check(&s.history); (len(got) == 0) != (lowered && readOnly) {
				t.Errorf("lowered zxid: %t, read-only: %t: violations = %v, want none only if both hold",
					lowered, readOnly, got)
			}
		}
	}
}
