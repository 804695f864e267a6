package coord

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/certs"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
	"github.com/strata-coord/strata/tiers"
)

// namedMembers are three nodes that advertise host names.
type namedMembers struct {
	*slowDNS
	configs []Config
	nodes   []*Node
}

func newNamedMembers(w *testNetwork, tune func(*Config)) *namedMembers {
	s := &namedMembers{slowDNS: &slowDNS{testNetwork: w}, nodes: make([]*Node, 3)}
	join := []string{"m0:7400", "m1:7400", "m2:7400"}
	for i, addr := range join {
		cfg := Config{
			Name: fmt.Sprint("m", i), Dir: w.t.TempDir(), Advertise: addr, Join: join,
			BootstrapExpect: 3,
		}
		tune(&cfg)
		s.configs = append(s.configs, cfg)
	}
	return s
}

func (s *namedMembers) start(i int, ip string) {
	s.t.Helper()
	cfg := s.config(s.configs[i], ip)
	cfg.Dir = s.configs[i].Dir
	s.nodes[i] = openNode(s.t, cfg)
}

// expectServing checks that all nodes vote, list each other at their actual addresses, and accept
// writes on both tiers.
func (s *namedMembers) expectServing(mark string) {
	s.t.Helper()
	var want []string
	for _, n := range s.nodes {
		want = append(want, n.Addr().String())
	}
	for _, n := range s.nodes {
		polltest.UntilNoError(s.t, n.Name()+" serves", 100*time.Millisecond, time.Minute, func() error {
			m := n.member()
			if m == nil {
				return ErrNotMember
			}
			if got := m.roster.LiveAddresses(); !slices.Equal(got, want) {
				return fmt.Errorf("addresses = %v, want %v", got, want)
			}
			if err := m.quorumErr(); err != nil {
				return err
			}
			return n.QuorumErr()
		})
	}
	for _, n := range s.nodes {
		path := "/" + mark + n.Name()
		do(s.t, n.member().tier, 0, create(path, tiers.Persistent))
		do(s.t, n.member().tier, 0, create("/services"+path, tiers.Persistent))
		for _, at := range s.nodes {
			until(s.t, at.Name()+" has the registration of "+n.Name(), func() bool {
				return second(at.member().tier.Read(s.t.Context(), tiers.Query{Path: "/services" + path})) == nil
			})
		}
	}
}

func TestMembersRejoinAfterLateDNS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name  string
		role  Role
		tls   bool
		delay time.Duration // of each lookup
		moves []string      // the new address of each member, if it moves
		quick bool          // runs at level 1
	}{
		{name: "TLS", tls: true, moves: []string{2: "10.0.1.3"}, quick: true},
		{name: "all move", moves: []string{"10.0.1.1", "10.0.1.2", "10.0.1.3"}},
		{name: "swapped addresses", moves: []string{1: "10.0.0.3", 2: "10.0.0.2"}},
		{name: "slow resolver", delay: 5 * time.Second, moves: []string{2: "10.0.1.3"}},
		{name: "Auto", role: Auto, moves: []string{2: "10.0.1.3"}},
		{name: "all move with Auto", role: Auto, moves: []string{"10.0.1.1", "10.0.1.2", "10.0.1.3"}},
	} {
		if longtest.Level1() && !c.quick {
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				ca, key := newCA(t), keyFile(t, NewKey())
				s := newNamedMembers(w, func(cfg *Config) {
					cfg.Role = c.role
					if c.tls {
						holder := certs.Holder{Name: cfg.Name, Member: true}
						cfg.KeyFile, cfg.TLS = key, tlsFiles(t, ca, holder, year)
					}
				})
				s.delay = c.delay
				for i, cfg := range s.configs {
					w.net.SetName(cfg.Name, fmt.Sprint("10.0.0.", i+1))
				}
				for i := range s.configs {
					s.start(i, fmt.Sprint("10.0.0.", i+1))
				}
				s.expectServing("before")

				eachMove := func(f func(i int, ip string)) {
					for i, ip := range c.moves {
						if ip != "" {
							f(i, ip)
						}
					}
				}
				eachMove(func(i int, _ string) { failOnError(t, s.nodes[i].Abort()) })
				eachMove(s.start)
				<-time.After(4 * time.Second)
				eachMove(func(i int, ip string) { w.net.SetName(s.configs[i].Name, ip) })
				s.expectServing("after")
			})
		})
	}
}

// Each member gossips an IPv6 address that the others cannot reach, as it can with a wildcard bind.
func TestClusterFormsWithDualStackNames(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		s := newNamedMembers(w, func(*Config) {})
		for i, cfg := range s.configs {
			v6, v4 := fmt.Sprint("fd00::", i+1), fmt.Sprint("10.0.0.", i+1)
			w.net.Down(v6)
			w.net.SetName(cfg.Name, v6)
			s.start(i, v4)
			w.net.SetName(cfg.Name, v6, v4)
		}
		s.expectServing("")
	})
}
