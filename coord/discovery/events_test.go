package discovery

import (
	"fmt"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

// When a large service ends as a whole, each instance says that it goes on purpose. That is heard,
// although there are more events than instances.
func TestLastWordsOfAWholeService(t *testing.T) {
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
		t.Fatalf("everything is read anew: %v, %d instances", all, len(names))
	}
	for name, n := range names {
		if !n.gone || string(n.data) != "draining" {
			t.Fatalf("%s has gone: %v, with the word %q", name, n.gone, n.data)
		}
	}
}
