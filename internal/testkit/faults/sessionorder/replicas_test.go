package sessionorder

import (
	"testing"

	"github.com/strata-coord/strata/internal/jute"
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
