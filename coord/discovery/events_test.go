package discovery

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// TestEventsKeepFinalStateWhenAllInstancesDrain drains and deletes every instance of a large
// service. The final data of each must be kept, although there are more events than instances.
func TestEventsKeepFinalStateWhenAllInstancesDrain(t *testing.T) {
	t.Parallel()
	e := newEvents("/services/api")
	e.take(0)
	for _, event := range []tiers.Event{
		{Type: tiers.NodeDataChanged, Data: []byte("draining"), ACL: tiers.OpenACL},
		{Type: tiers.NodeDeleted},
	} {
		for n := range minTrackedEvents {
			event.Path = fmt.Sprint("/services/api/", n)
			e.Notify(event)
		}
	}
	all, names := e.take(0)
	if all || len(names) != minTrackedEvents {
		t.Fatalf("take() = reload %v, %d instances, want no reload and %d",
			all, len(names), minTrackedEvents)
	}
	for name, n := range names {
		if !n.deleted || string(n.data) != "draining" {
			t.Fatalf(`%s: deleted = %v, data = %q, want deleted with data "draining"`,
				name, n.deleted, n.data)
		}
	}
}
