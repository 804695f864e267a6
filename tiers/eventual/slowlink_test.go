package eventual

import (
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// slowNetwork receives 20 kB/s on each stream, like TCP on a distant and lossy link.
type slowNetwork struct{ peernet.Network }

type slowListener struct{ net.Listener }

type slowConn struct{ net.Conn }

func (n slowNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.Network.Dial(ctx, addr)
	return slowConn{c}, err
}

func (n slowNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	return slowListener{l}, err
}

func (l slowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return slowConn{c}, err
}

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b[:min(len(b), 2000)])
	<-time.After(time.Duration(n) * time.Second / 20_000)
	return n, err
}

// The two joining members sync with each other immediately, which must not count as complete.
func TestMembersOnSlowLinksAreCompleteOnlyWithAllRecords(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		const records = 4
		for i := range records {
			op := create(fmt.Sprint("/services/", i), tiers.Persistent)
			op.Data = []byte(strings.Repeat("x", 300_000))
			c.members[0].do(t, 0, op)
		}
		for _, m := range []*member{{name: "m2", ip: "10.0.0.2"}, {name: "m3", ip: "10.0.0.3"}} {
			m.wrap = func(n peernet.Network) peernet.Network { return slowNetwork{n} }
			c.members = append(c.members, m)
			c.start(m)
		}
		for _, m := range c.members[1:] {
			c.until(m.name+" is complete", m.tier.Complete)
			if got := m.tier.Stats().Records; got != records {
				t.Errorf("%s is complete with %d records, want %d", m.name, got, records)
			}
		}
	})
}

func TestMembersStayAliveWithRoundTripsOfOneSecond(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3)
		<-time.After(time.Second)
		c.net.SetDelay(475*time.Millisecond, 500*time.Millisecond)
		for range 1200 {
			<-time.After(100 * time.Millisecond)
			for _, m := range c.members {
				if got := len(m.tier.gossip.reachable()); got != 2 {
					t.Fatalf("%s reaches %d members, want 2", m.name, got)
				}
			}
		}
		if err := c.members[0].tier.Join(c.members[1].tier.Addr()); err != nil {
			t.Errorf("Join = %v, want nil", err)
		}
	})
}
