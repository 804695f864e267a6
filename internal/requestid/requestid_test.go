package requestid

import (
	"slices"
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestRequestIDBitLayoutIsStable(t *testing.T) {
	if id := Epoch(3).Qualify(5); id != 0x8000_0006_0000_0014 {
		t.Errorf("Qualify = %#x, want 0x8000000600000014", id)
	}
	const maxEpoch = 1<<epochBits - 1
	for _, id := range Epoch(maxEpoch).Attempts(maxXid) {
		if e, xid, ok := Split(id); !ok || e != maxEpoch || xid != maxXid {
			t.Errorf("Split(%#x) = %d, %d, %v; want the maximum epoch and xid", id, e, xid, ok)
		}
	}
}

func TestEachRetryGetsNewRequestIDWithSameXid(t *testing.T) {
	ids := []tiers.RequestID{Epoch(0).Qualify(7)}
	for i := range 10 {
		id := Retry(ids[i])
		if _, xid, _ := Split(id); xid != 7 || slices.Contains(ids, id) {
			t.Fatalf("retry %d has ID %#x after %#x", i, id, ids)
		}
		ids = append(ids, id)
	}
	if sealed := Epoch(0).Attempts(7); !slices.Equal(ids[:len(sealed)], sealed) {
		t.Errorf("attempts %#x do not start with %#x", ids, sealed)
	}
}

func TestOnlyIDsOfOneSenderAreOrdered(t *testing.T) {
	var c Counter
	first, second := c.Next(), c.Next()
	for _, tc := range []struct {
		a, b tiers.RequestID
		want bool
	}{
		{first, second, true}, {second, first, false}, {1, first, false},
		{first, first + maxCounterGap, false},
		{Epoch(1).Qualify(1), Epoch(1).Qualify(2), true},
		{Epoch(1).Qualify(1), Epoch(2).Qualify(2), false},
		{1, Epoch(0).Qualify(2), false},
	} {
		if got := Precedes(tc.a, tc.b); got != tc.want {
			t.Errorf("Precedes(%#x, %#x) = %v, want %v", tc.a, tc.b, got, tc.want)
		}
	}
}
