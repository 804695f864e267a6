package eventual

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/eventual/crdt"
)

// holders names the members that show a znode.
func (c *cluster) holders(path string) (names []string) {
	c.t.Helper()
	for _, m := range c.members {
		if m.tier != nil && m.has(c.t, path) {
			names = append(names, m.name)
		}
	}
	return names
}

// What was deleted while a member was away for longer than that is remembered does not come back
// with it, also what a start has written that nothing else is left of; and what it wrote itself is
// kept.
func TestAwayForLong(t *testing.T) {
	longtest.Require(t)
	const age = 10 * time.Minute
	for name, stop := range map[string]bool{"stopped": true, "cut off": false} {
		t.Run(name, func(t *testing.T) {
			disks := durable(t)
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 4, disks, func(c *Config) { c.TombstoneAge = age })
				a, writer, away := c.members[0], c.members[1], c.members[3]
				for i := range 20 {
					writer.do(t, 0, create(fmt.Sprint("/services/old", i), tiers.Persistent))
				}
				a.do(t, 0, create("/services/kept", tiers.Persistent))
				away.do(t, id, open(time.Hour))
				away.do(t, id, create("/services/e", tiers.Ephemeral))
				c.until("all have all", func() bool {
					return len(c.holders("/services/old19")) == 4 && len(c.holders("/services/e")) == 4
				})
				defer away.keep(id)()
				<-time.After(time.Second)
				if stop {
					c.stop(away)
				} else {
					c.net.Partition([]string{away.ip}, []string{a.ip, writer.ip, c.members[2].ip})
					away.do(t, 0, create("/services/written", tiers.Persistent))
				}
				c.stop(writer)
				c.start(writer)
				for i := range 20 {
					a.do(t, 0, remove(fmt.Sprint("/services/old", i)))
				}
				<-time.After(2*age + time.Minute)
				if stop {
					c.start(away)
				}
				c.net.Heal()
				c.until("it has what is there", func() bool { return away.has(t, "/services/kept") })
				<-time.After(time.Minute)
				for i := range 20 {
					if h := c.holders(fmt.Sprint("/services/old", i)); len(h) != 0 {
						t.Errorf("/services/old%d is shown by %v", i, h)
					}
				}
				for _, path := range []string{"/services/written", "/services/e"} {
					if h := c.holders(path); !stop && len(h) != 4 {
						t.Errorf("%s is only shown by %v", path, h)
					}
				}
			})
		})
	}
}

// The instances of a host that died do not appear again at each start of another member.
func TestTheDeadStayDead(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, disks)
		b, dies := c.members[1], c.members[2]
		dies.do(t, id, open(30*time.Second))
		dies.do(t, id, create("/services/dead", tiers.Ephemeral))
		c.until("all have it", func() bool { return len(c.holders("/services/dead")) == 3 })
		c.stop(dies)
		c.until("it is given up", func() bool { return len(c.holders("/services/dead")) == 0 })
		<-time.After(2 * time.Minute)
		c.stop(b)
		c.start(b)
		for range 100 {
			if b.has(t, "/services/dead") {
				t.Fatal("it is shown again")
			}
			<-time.After(time.Second)
		}
	})
}

// The clock of one member is years ahead: the others say which, don't follow it, and can write
// below the names that it has written.
func TestAClockAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		c := newCluster(t, 2, func(c *Config) { c.TombstoneAge = 10 * time.Minute })
		a, b := c.members[0], c.members[1]
		a.tier.log = slog.New(slog.NewTextHandler(&logged, nil))
		ahead := millisToClock(time.Now().AddDate(5, 0, 0).UnixMilli())
		wrong := crdt.Origin{Name: "wrong", Incarnation: 1}
		var rs []*crdt.Record
		for i := range 3 {
			rs = append(rs, &crdt.Record{Path: fmt.Sprint("/services/", i), Clock: ahead, Epoch: ahead,
				Origin: wrong, Seq: uint64(i + 1), Whole: true, Created: ahead, Changed: ahead})
		}
		a.tier.replicator.mergeAndLearn(rs, nil)
		if n := strings.Count(logged.String(), "member=wrong"); n != 1 {
			t.Errorf("%d warnings: %s", n, &logged)
		}
		b.tier.replicator.mergeAndLearn(rs, nil)
		a.do(t, 0, create("/services/mine", tiers.Persistent))
		if r := a.record("/services/mine"); r.Clock > millisToClock(time.Now().Add(time.Hour).UnixMilli()) {
			t.Errorf("a follows it, to %v", time.UnixMilli(int64(r.Clock>>16)))
		}
		a.do(t, 0, set("/services/0", "x"))
		b.do(t, 0, remove("/services/1"))
		c.until("others can write there", func() bool {
			return b.stat(t, "/services/0").DataLength == 1 && !a.has(t, "/services/1")
		})
		<-time.After(30 * time.Minute)
		if a.tier.view.records.Of("/services/1", 0) != nil {
			t.Error("the tombstone is kept for five years")
		}
	})
}

// counted counts the bytes that come in over streams.
type counted struct {
	peernet.Network
	n *atomic.Int64
}

type countedConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.Add(int64(n))
	return n, err
}

type countedListener struct {
	net.Listener
	n *atomic.Int64
}

func (l countedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countedConn{c, l.n}, nil
}

func (c counted) Listen(addr string) (net.Listener, error) {
	l, err := c.Network.Listen(addr)
	return countedListener{l, c.n}, err
}

func (c counted) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countedConn{conn, c.n}, nil
}

// A member that joins gets the records about once, however many others there are; one that starts
// again only what has changed.
func TestRecordsAreFetchedOnce(t *testing.T) {
	disks := durable(t)
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 6, disks)
		a, joins := c.members[0], c.members[5]
		c.stop(joins)
		const records, size = 200, 50_000
		for i := range records {
			a.do(t, 0, create(fmt.Sprint("/services/", i), tiers.Persistent))
		}
		for i := range records { // so the origin's numbers have a gap
			a.do(t, 0, set(fmt.Sprint("/services/", i), strings.Repeat("x", size)))
		}
		last := fmt.Sprint("/services/", records-1)
		c.until("all have all", func() bool { return c.members[4].stat(t, last).DataLength == size })
		var n atomic.Int64
		joins.wrap = func(inner peernet.Network) peernet.Network { return counted{inner, &n} }
		start := func(what string, most float64) {
			t.Helper()
			n.Store(0)
			c.start(joins)
			c.until("it has all", func() bool { return joins.stat(t, last).DataLength == size && joins.tier.Stats().Records >= records })
			<-time.After(time.Minute)
			if copies := float64(n.Load()) / (records * size); copies > most {
				t.Errorf("%s: %.2f copies of the records came in", what, copies)
			}
			c.stop(joins)
		}
		start("a new member", 1.3)
		a.do(t, 0, create("/services/new", tiers.Persistent))
		start("one that starts again", 0.1)
	})
}
