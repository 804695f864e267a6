package agentclient

import (
	"errors"
	"strings"
	"testing"

	"github.com/strata-coord/strata/internal/agent/protocol"
)

func TestClientAdoptsNewClusterOnlyWithMajorityEvidence(t *testing.T) {
	type round = []dialResult
	peer := func(addr, member string) dialResult {
		return dialResult{addr: addr, welcome: &protocol.Welcome{Cluster: "new", Member: member}}
	}
	relay := func(replaced string, members ...string) dialResult {
		return dialResult{addr: "r", welcome: &protocol.Welcome{
			Cluster: "new", Relayed: true, Replaced: replaced, Members: members,
		}}
	}
	a, b := peer("a", "1"), peer("b", "2")
	minority := dialResult{addr: "b", welcome: &protocol.Welcome{Cluster: "new", Member: "2",
		Alone: true}}
	survivor := dialResult{addr: "c", welcome: &protocol.Welcome{Cluster: "old",
		Err: protocol.EncodeError(errConnLost)}}
	for name, tc := range map[string]struct {
		members, seeds string // one letter per address
		round          round
		want           bool
	}{
		"one of three":            {"abc", "abc", round{a}, false},
		"the only seed":           {"abc", "a", round{a}, false},
		"aliases of one member":   {"abc", "ax", round{a, peer("x", "1")}, false},
		"two of four":             {"abcd", "abcd", round{a, b}, false},
		"no quorum":               {"abc", "abc", round{a, minority}, false},
		"pinned cluster responds": {"abc", "abc", round{a, b, survivor}, false},
		"majority of members":     {"abc", "a", round{a, b}, true},
		"majority of seeds":       {"xyz", "abc", round{a, b}, true},
		"single member":           {"a", "a", round{a}, true},
		"single member known":     {"a", "abc", round{a}, false},
		"stray relay":             {"abc", "r", round{relay("", "a")}, false},
		"stray relay, one member": {"a", "r", round{relay("", "x")}, false},
		"relay has adopted":       {"abc", "r", round{relay("old", "x")}, true},
		"relay without history":   {"abc", "r", round{relay("", "a", "b")}, true},
	} {
		members, seeds := strings.Split(tc.members, ""), strings.Split(tc.seeds, "")
		w := findSuccessor(tc.round, "old", members, seeds)
		if got := w != nil; got != tc.want {
			t.Errorf("%s: adopted = %v, want %v", name, got, tc.want)
		}
	}
}

func TestClusterPinKeepsKnownMembersAndRejectsOtherClusters(t *testing.T) {
	p := newClusterPin(nil)
	for _, live := range []string{"abc", "ab", "abd", "d"} {
		if err := p.accept("old", strings.Split(live, "")); err != nil {
			t.Fatal(err)
		}
	}
	for _, other := range []string{"new", ""} {
		if err := p.accept(other, []string{"x"}); !errors.Is(err, errWrongCluster) {
			t.Errorf("accept(%q) = %v, want errWrongCluster", other, err)
		}
	}
	if _, members := p.get(); strings.Join(members, "") != "dab" {
		t.Errorf("members = %v, want [d a b]", members)
	}
}
