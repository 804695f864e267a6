package coord

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/resolver"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/internal/testkit/polltest"
)

// slowDNS starts nodes that resolve names as they do on the system's network, but slowly.
type slowDNS struct {
	*testNetwork
	delay  time.Duration
	broken atomic.Bool // lookups time out
}

func (s *slowDNS) open(cfg Config, ip string) *Node {
	s.t.Helper()
	return openNode(s.t, s.config(cfg, ip))
}

func (s *slowDNS) config(cfg Config, ip string) Config {
	host := s.net.Host(ip)
	names := resolver.New(func(ctx context.Context, name string) ([]string, error) {
		select {
		case <-time.After(s.delay):
		case <-ctx.Done():
		}
		if s.broken.Load() {
			return nil, &net.DNSError{Err: "i/o timeout", Name: name, IsTimeout: true}
		}
		return peernet.LookupHostOf(host)(ctx, name)
	})
	s.t.Cleanup(names.Close)
	cfg.Network = peernet.WithResolver(host, names)
	if cfg.Role != Agent {
		cfg.Dir = s.t.TempDir()
		cfg.Bind = ip + ":7400"
	}
	return cfg
}

func TestClusterFormsAndFailsOverWithSlowDNS(t *testing.T) {
	t.Parallel()
	for _, role := range []Role{Voter, Auto} {
		if longtest.Level1() && role == Auto {
			continue
		}
		t.Run(string(role), func(t *testing.T) {
			withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
				dns := &slowDNS{testNetwork: w, delay: 5 * time.Second}
				join := []string{"m1:7400", "m2:7400", "m3:7400"}
				var members []*Node
				for i := range join {
					name, ip := fmt.Sprint("m", i+1), fmt.Sprint("10.0.0.", i+1)
					w.net.SetName(name, ip)
					members = append(members, dns.open(Config{
						Role: role, Name: name, Advertise: join[i], Join: join, BootstrapExpect: 3,
					}, ip))
				}
				agent := dns.open(Config{Role: Agent, Name: "agent", Join: join}, "10.0.1.1")
				polltest.UntilNoError(t, "the agent is ready", time.Second, time.Minute, agent.ReadyErr)
				ready(t, members...)

				dns.broken.Store(true)
				failOnError(t, members[0].Abort())
				w.markCluster(agent, "a")
			})
		})
	}
}

func TestTakenNameIsRejectedWithSlowDNS(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.SetName("m1", "10.0.0.1")
		ready(t, w.start("m1", "10.0.0.1", t.TempDir(), 0))
		dns := &slowDNS{testNetwork: w, delay: 5 * time.Second}
		cfg := dns.config(Config{Name: "m1", Join: []string{"m1:7400"}}, "10.0.0.2")
		n, err := Open(t.Context(), cfg)
		if err == nil {
			n.Close()
		}
		if !errors.Is(err, ErrNameTaken) {
			t.Errorf("Open = %v, want ErrNameTaken", err)
		}
	})
}

// The member can greet itself by the name before it learns that the name lists another host too.
func TestMemberDoesNotBootstrapAloneWhileJoinNameIsResolved(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.SetName("members", "10.0.0.1", "10.0.0.2")
		w.open(Config{Name: "other", Dir: t.TempDir(), BootstrapExpect: 3}, "10.0.0.2")
		dns := &slowDNS{testNetwork: w, delay: 17 * time.Second}
		n := dns.open(Config{Name: "m", Join: []string{"members:7400"}}, "10.0.0.1")
		assertNoBootstrap(t, "", n)
	})
}

func TestEarlierAddressesDoNotPermitBootstrap(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		w.net.SetName("m2", "10.0.0.2")
		dns := &slowDNS{testNetwork: w}
		first := dns.open(Config{Name: "m1", Join: []string{"m2:7400"}, BootstrapExpect: 2}, "10.0.0.1")
		<-time.After(time.Second)
		dns.broken.Store(true)
		second := w.open(Config{Name: "m2", Dir: t.TempDir(), BootstrapExpect: 2}, "10.0.0.2")
		assertNoBootstrap(t, "lookup m2", first)
		dns.broken.Store(false)
		ready(t, first, second)
	})
}
