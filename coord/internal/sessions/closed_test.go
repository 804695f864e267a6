package sessions

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestClosedSetRetainsRecentIDsInBoundedMemory(t *testing.T) {
	const retained, count = 65536, 2*65536 + 100
	id := func(i int) tiers.SessionID { return tiers.SessionID(64*i + i%64) } // one in each word
	var set closedSet
	for i := range count {
		set.add(id(i))
		if oldest := id(max(0, i-retained+1)); !set.has(oldest) || set.has(id(i)^1) {
			t.Fatalf("after %d IDs, has(oldest retained) = %t and has(neighbor) = %t, want true and false",
				i+1, set.has(oldest), set.has(id(i)^1))
		}
	}
	if set.has(id(0)) {
		t.Errorf("the set has all of %d IDs, want the oldest discarded", count)
	}
}
