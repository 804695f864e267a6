package fleet

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
)

func TestSeedMajorityCountsUnreachableAndExpectedSeeds(t *testing.T) {
	for _, c := range []struct {
		desc                             string
		join, expect, seeds, hosts, want int
	}{
		{"no Join addresses", 0, 0, 1, 1, 1},
		{"unreachable Join addresses count", 3, 0, 1, 3, 2},
		{"half is no majority", 4, 0, 2, 4, 3},
		{"one name of a multihomed host", 1, 0, 1, 4, 1},
		{"one name with more responding seeds", 1, 0, 5, 5, 3},
		{"expected instances count before DNS lists them", 1, 5, 1, 1, 3},
		{"unreachable hosts count after a scale-up", 1, 3, 3, 7, 4},
	} {
		cfg := Config{Join: make([]string, c.join), BootstrapExpect: c.expect}
		if got := cfg.seedMajority(c.seeds, c.hosts); got != c.want {
			t.Errorf("%s: seedMajority = %d, want %d", c.desc, got, c.want)
		}
	}
}

// An instance that reaches only a minority of the seeds does not propose a bootstrap, but accepts
// other proposals. An instance that cannot rule out an existing cluster does neither.
func TestBootstrapIsVetoedWhileClusterMayAlreadyExist(t *testing.T) {
	three := []string{"10.0.0.1:1", "10.0.0.2:1", "10.0.0.3:1"}
	for _, c := range []struct {
		desc                  string
		set                   seedSet
		evidence              error
		missing               int
		wantPropose, wantVeto bool
	}{
		{"a majority responds", seedSet{hosts: three}, nil, 0, true, false},
		{"a minority responds", seedSet{hosts: three}, nil, 1, false, false},
		{"DNS lists too few hosts", seedSet{hosts: three[:2]}, nil, 0, false, true},
		{"DNS fails", seedSet{hosts: three, err: errors.New("timeout")}, nil, 0, false, true},
		{"a seed is a member", seedSet{hosts: three}, errors.New("member x"), 0, false, true},
	} {
		cfg := &Config{Join: []string{"seeds.test:1"}, BootstrapExpect: 3}
		e := &exchange{cfg: cfg, instance: &Instance{
			log: slog.New(slog.DiscardHandler), seeds: newSeedResolver(cfg),
		}}
		if !e.bootstrap.vetoed() {
			t.Errorf("%s: vetoed = false before the first check, want true", c.desc)
		}
		e.bootstrap.evidence = c.evidence
		propose := e.checkBootstrap(c.set, c.missing)
		if veto := e.bootstrap.vetoed(); propose != c.wantPropose || veto != c.wantVeto {
			t.Errorf("%s: propose, veto = %v, %v, want %v, %v",
				c.desc, propose, veto, c.wantPropose, c.wantVeto)
		}
	}
}

func TestFoundersAreSpreadOverZones(t *testing.T) {
	seeds := make(map[string]seed)
	for _, name := range strings.Fields("a1 a2 a3 b4 b5 c6") {
		seeds[name] = seed{Status: Status{Name: name, Zone: name[:1]}}
	}
	for promisers, want := range map[string]string{
		"a1 a2 a3 b4 b5 c6": "a1 b4 c6",
		"a1 a2 a3 b5":       "a1 a2 b5",
		"b4 a3":             "a3 b4",
	} {
		promised := make(map[string]Acceptor)
		for _, name := range strings.Fields(promisers) {
			promised[name] = Acceptor{}
		}
		var names []string
		for _, f := range chooseFounders(3, seeds, promised) {
			names = append(names, f.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("chooseFounders(%s) = %q, want %q", promisers, got, want)
		}
	}
}
