package agentclient

import (
	"testing"

	"github.com/strata-coord/strata/tiers"
)

func TestBatchReachesResponseOnlyIfItIncludesItsState(t *testing.T) {
	for name, between := range map[string]func(*sequence){
		"nothing":          func(*sequence) {},
		"restored watches": (*sequence).skip,
		"reconnect":        func(q *sequence) { q.restart(1) },
	} {
		var q sequence
		q.restart(1)
		response := tiers.Seq(8)
		q.convert(&response)
		between(&q)
		for batch := tiers.Seq(7); batch <= 9; batch++ {
			p := tiers.Progress{Instance: 1, MemberSeq: batch}
			q.convertProgress(&p)
			if got, want := p.Seq >= response, batch >= 8; got != want {
				t.Errorf("after %s: batch %d reaches response 8 = %t, want %t", name, batch, got, want)
			}
		}
	}
}

func TestBatchFromUnknownOrOtherMemberHasNoSeq(t *testing.T) {
	for instance, want := range map[uint64]bool{0: false, 2: true} {
		var q sequence
		q.restart(1)
		p := tiers.Progress{Instance: instance, MemberSeq: 9}
		if got := q.convertProgress(&p); got != want {
			t.Errorf("instance %d: otherMember = %t, want %t", instance, got, want)
		}
		if p.Seq != 0 {
			t.Errorf("instance %d: Seq = %d, want 0", instance, p.Seq)
		}
	}
}

func TestHeldResponseKeepsItsPlaceAmongEventsThatOvertookIt(t *testing.T) {
	var q sequence
	q.restart(1)
	shown, later, response := tiers.Seq(8), tiers.Seq(9), tiers.Seq(8)
	q.convert(&shown)
	q.convert(&later)
	for range 1000 { // other watches are restored meanwhile
		q.skip()
	}
	q.convert(&response)
	if response < shown || response >= later {
		t.Errorf("the response is at %d, want it between the events at %d and %d", response, shown, later)
	}
}
