package membership

import (
	"testing"

	"github.com/strata-coord/strata/tiers/strong"
)

func TestNumberOfFindsMemberByNameAndIdentity(t *testing.T) {
	a, b := [16]byte{1}, [16]byte{2}
	rs := []strong.Registered{
		{Number: 1, Name: "x", Identity: a}, {Number: 2, Name: "y", Identity: a,
			Rank: strong.RankRemoved},
		{Number: 3, Name: "x", Identity: b, Rank: strong.RankRemoved},
		{Number: 4, Name: "y", Identity: b, Rank: strong.RankRemoved},
	}
	for _, c := range []struct {
		name     string
		identity [16]byte
		want     uint32
	}{{"x", a, 1}, {"x", b, 3}, {"x", [16]byte{}, 1}, {"y", [16]byte{}, 4}, {"x", [16]byte{9},
		0}, {"z", a, 0}} {
		if got := NumberOf(rs, c.name, c.identity); got != c.want {
			t.Errorf("NumberOf(%s, %x) = %d, want %d", c.name, c.identity[:1], got, c.want)
		}
	}
}
