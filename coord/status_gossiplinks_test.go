package coord

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers/eventual"
)

// udpFirewall drops outgoing UDP packets while blocked is set.
type udpFirewall struct {
	peernet.Network
	blocked *atomic.Bool
}

type firewalledConn struct {
	net.PacketConn
	blocked *atomic.Bool
}

func (f udpFirewall) ListenPacket(addr string) (net.PacketConn, error) {
	c, err := f.Network.ListenPacket(addr)
	return firewalledConn{c, f.blocked}, err
}

func (c firewalledConn) WriteTo(b []byte, to net.Addr) (int, error) {
	if c.blocked.Load() {
		return len(b), nil
	}
	return c.PacketConn.WriteTo(b, to)
}

// pairConfigs returns the configurations of the voters "one" and "two" of a new cluster.
func pairConfigs(t *testing.T, w *testNetwork) (one, two Config) {
	config := func(name, ip string) Config {
		return Config{
			Name: name, Bind: ip + ":7400", Dir: t.TempDir(), Network: w.net.Host(ip),
			BootstrapExpect: 2, Join: []string{"10.0.0.1:7400", "10.0.0.2:7400"},
		}
	}
	return config("one", "10.0.0.1"), config("two", "10.0.0.2")
}

func TestStatusReportsBlockedUDP(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		var blocked atomic.Bool
		a, b := pairConfigs(t, w)
		b.Network = udpFirewall{b.Network, &blocked}
		one, two := openNode(t, a), openNode(t, b)
		ready(t, one, two)
		for _, want := range [][]string{nil, {"two"}, nil} {
			blocked.Store(want != nil)
			time.Sleep(30 * time.Second)
			s := one.Status()
			if !slices.Equal(s.UDPBlocked, want) {
				t.Errorf("UDPBlocked = %q, want %q", s.UDPBlocked, want)
			}
			if got := strings.Count(strings.Join(s.Notices, " "), "no UDP"); got != len(want) {
				t.Errorf("Notices = %q, want %d about UDP", s.Notices, len(want))
			}
		}
	})
}

func TestMemberWithQuorumIsNotReadyBeforeGossipConnects(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		a, b := pairConfigs(t, w)
		one, two := openNode(t, a), openNode(t, b)
		ready(t, one, two)
		failOnError(t, errors.Join(one.Close(), two.Close()))
		healed := time.Now().Add(20 * time.Second)
		a.gossipParts = func(g *eventual.Config) {
			g.Vet = func(context.Context, string) error {
				if time.Now().Before(healed) {
					return context.DeadlineExceeded
				}
				return nil
			}
		}
		b.gossipParts = a.gossipParts
		one, two = openNode(t, a), openNode(t, b)
		time.Sleep(time.Until(healed) - time.Second)
		if s := one.Status(); s.Ready || s.Leader == "" {
			t.Errorf("ready = %t with leader %q, want false with a leader", s.Ready, s.Leader)
		}
		ready(t, one, two)
	})
}

func TestGossipRejoinsRaftMembersThatItHasForgotten(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		a, b := pairConfigs(t, w)
		one, two := openNode(t, a), openNode(t, b)
		ready(t, one, two)
		failOnError(t, errors.Join(one.Close(), two.Close()))
		a.gossipParts = func(g *eventual.Config) { g.Seeds, g.Dir = nil, "" }
		b.gossipParts = a.gossipParts
		one = openNode(t, a)
		openNode(t, b)
		until(t, "gossip connects both members", func() bool {
			members := one.Status().Members
			return len(members) == 2 && members[0].State == "alive" && members[1].State == "alive"
		})
	})
}

func TestMembersThatRestartTogetherDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	withNetwork(t, 1, func(t *testing.T, w *testNetwork) {
		a, b := pairConfigs(t, w)
		one, two := openNode(t, a), openNode(t, b)
		ready(t, one, two)
		failOnError(t, errors.Join(one.Close(), two.Close()))
		w.net.SetDelay(time.Millisecond, time.Millisecond)
		begun := time.Now()
		var work sync.WaitGroup
		work.Go(func() { one = openNode(t, a) })
		work.Go(func() { two = openNode(t, b) })
		work.Wait()
		if took := time.Since(begun); took > time.Second {
			t.Errorf("Open took %v, want at most 1s", took)
		}
		ready(t, one, two)
	})
}
