package discoveryhttp

import (
	"errors"
	"strconv"
	"testing"

	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/tiers"
)

func TestServicesBeyondPinnedOnesGetDirectoryUntilTheirLastRequest(t *testing.T) {
	newDirectory := func() *discovery.Directory { return discovery.NewDirectory(nil, "/services", 0) }
	a := awaitedServices{shared: newDirectory(), newOwn: newDirectory, byName: map[string]*awaitedService{}}
	defer a.shared.Close()
	expect := func(d *discovery.Directory, want error) {
		t.Helper()
		if _, _, err := d.Use(t.Context(), "x"); !errors.Is(err, want) {
			t.Errorf("Use = %v, want %v", err, want)
		}
	}
	open, closed := discovery.ErrTooMany, tiers.ErrClosed // the directories have no capacity

	var releasePinned func()
	for i := range maxPinned {
		var d *discovery.Directory
		if d, releasePinned = a.use(strconv.Itoa(i)); d != a.shared {
			t.Fatalf("service %d has its own directory, want the shared one", i)
		}
	}
	own, releaseFirst := a.use("more")
	same, releaseSecond := a.use("more")
	if own == a.shared || same != own {
		t.Fatal("the requests for a further service do not share a directory of their own")
	}
	releaseFirst()
	expect(own, open)
	releaseSecond()
	expect(own, closed)
	releasePinned()
	expect(a.shared, open)
	if d, _ := a.use("more"); d != a.shared {
		t.Error("a service has its own directory, although a pinned one was released")
	}
}
