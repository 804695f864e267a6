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
	"time"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/crdt"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// membersWith returns the names of the running members on which path exists.
func (c *cluster) membersWith(path string) (names []string) {
	c.t.Helper()
	for _, m := range c.members {
		if m.tier != nil && m.has(c.t, path) {
			names = append(names, m.name)
		}
	}
	return names
}

// A member that was absent for longer than TombstoneAge must not resurrect deleted znodes, even
// those of an origin that has no records left. Its own writes are kept.
func TestLongAbsenceDoesNotResurrectDeletedZnodes(t *testing.T) {
	longtest.Require(t)
	const age = 10 * time.Minute
	for name, stop := range map[string]bool{"stopped": true, "partitioned": false} {
		t.Run(name, func(t *testing.T) {
			disks := withDataDirs(t)
			faketime.Test(t, func(t *testing.T) {
				c := newCluster(t, 4, disks, keepTombstones, func(c *Config) { c.TombstoneAge = age })
				a, writer, absent := c.members[0], c.members[1], c.members[3]
				for i := range 20 {
					writer.do(t, 0, create(fmt.Sprint("/services/old", i), tiers.Persistent))
				}
				a.do(t, 0, create("/services/kept", tiers.Persistent))
				absent.do(t, id, open(time.Hour))
				absent.do(t, id, create("/services/e", tiers.Ephemeral))
				c.until("the znodes reach all members", func() bool {
					return len(c.membersWith("/services/old19")) == 4 &&
						len(c.membersWith("/services/e")) == 4
				})
				defer absent.keepAlive(id)()
				<-time.After(time.Second)
				if stop {
					c.stop(absent)
				} else {
					c.net.Partition([]string{absent.ip}, []string{a.ip, writer.ip, c.members[2].ip})
					absent.do(t, 0, create("/services/written", tiers.Persistent))
				}
				c.stop(writer)
				c.start(writer)
				for i := range 20 {
					a.do(t, 0, remove(fmt.Sprint("/services/old", i)))
				}
				<-time.After(2*age + time.Minute)
				if stop {
					c.start(absent)
				}
				c.net.Heal()
				c.until("the absent member has /services/kept", func() bool {
					return absent.has(t, "/services/kept")
				})
				<-time.After(time.Minute)
				for i := range 20 {
					if h := c.membersWith(fmt.Sprint("/services/old", i)); len(h) != 0 {
						t.Errorf("/services/old%d is visible on %v, want no member", i, h)
					}
				}
				for _, path := range []string{"/services/written", "/services/e"} {
					if h := c.membersWith(path); !stop && len(h) != 4 {
						t.Errorf("%s is visible on %v, want all members", path, h)
					}
				}
			})
		})
	}
}

func TestRestartDoesNotRestoreEphemeralsOfDeadMember(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, disks)
		b, crashed := c.members[1], c.members[2]
		crashed.do(t, id, open(30*time.Second))
		crashed.do(t, id, create("/services/dead", tiers.Ephemeral))
		c.until("the znode reaches all members", func() bool {
			return len(c.membersWith("/services/dead")) == 3
		})
		c.stop(crashed)
		c.until("the ephemeral is removed", func() bool {
			return len(c.membersWith("/services/dead")) == 0
		})
		<-time.After(2 * time.Minute)
		c.stop(b)
		c.start(b)
		for range 100 {
			if b.has(t, "/services/dead") {
				t.Fatal("the ephemeral reappeared after the restart")
			}
			<-time.After(time.Second)
		}
	})
}

// One member's clock is five years fast. Its peers log its name, do not adopt its time, and can
// still update and delete its znodes.
func TestRecordsFromFutureClockAreTolerated(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var logged bytes.Buffer
		c := newCluster(t, 2, keepTombstones, func(c *Config) { c.TombstoneAge = 10 * time.Minute })
		a, b := c.members[0], c.members[1]
		a.tier.log = slog.New(slog.NewTextHandler(&logged, nil))
		advanceClock := millisToClock(time.Now().AddDate(5, 0, 0).UnixMilli())
		wrong := crdt.Origin{Name: "wrong", Incarnation: 1}
		var rs []*crdt.Record
		for i := range 3 {
			rs = append(rs, &crdt.Record{Path: fmt.Sprint("/services/", i), Clock: advanceClock,
				Epoch:  advanceClock,
				Origin: wrong, Seq: uint64(i + 1), Whole: true, Created: advanceClock,
				Changed: advanceClock})
		}
		a.tier.replicator.mergeAndLearn(rs, nil)
		if n := strings.Count(logged.String(), "member=wrong"); n != 1 {
			t.Errorf("logged %d warnings, want 1: %s", n, &logged)
		}
		b.tier.replicator.mergeAndLearn(rs, nil)
		a.do(t, 0, create("/services/mine", tiers.Persistent))
		if r := a.record("/services/mine"); r.Clock > millisToClock(time.Now().Add(time.Hour).UnixMilli()) {
			t.Errorf("clock of m1 = %v, want at most an hour ahead", time.UnixMilli(int64(r.Clock>>16)))
		}
		a.do(t, 0, set("/services/0", "x"))
		b.do(t, 0, remove("/services/1"))
		c.until("the update and the deletion are replicated", func() bool {
			return b.stat(t, "/services/0").DataLength == 1 && !a.has(t, "/services/1")
		})
		<-time.After(30 * time.Minute)
		if a.tier.view.records.Of("/services/1", 0) != nil {
			t.Error("the tombstone outlived TombstoneAge")
		}
	})
}

// countingNetwork counts the bytes received on stream connections.
type countingNetwork struct {
	peernet.Network
	n *atomic.Int64
}

type countingConn struct {
	net.Conn
	n *atomic.Int64
}

func (c countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.n.Add(int64(n))
	return n, err
}

type countingListener struct {
	net.Listener
	n *atomic.Int64
}

func (l countingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return countingConn{c, l.n}, nil
}

func (c countingNetwork) Listen(addr string) (net.Listener, error) {
	l, err := c.Network.Listen(addr)
	return countingListener{l, c.n}, err
}

func (c countingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := c.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return countingConn{conn, c.n}, nil
}

// A joining member downloads the records about once, regardless of the number of peers. A restarted
// member downloads only the changes.
func TestRecordsAreFetchedOnce(t *testing.T) {
	disks := withDataDirs(t)
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 6, disks)
		a, joiner := c.members[0], c.members[5]
		c.stop(joiner)
		const records, size = 200, 50_000
		for i := range records {
			a.do(t, 0, create(fmt.Sprint("/services/", i), tiers.Persistent))
		}
		for i := range records { // leaves a gap in the origin's sequence numbers
			a.do(t, 0, set(fmt.Sprint("/services/", i), strings.Repeat("x", size)))
		}
		last := fmt.Sprint("/services/", records-1)
		c.until("the updates reach m5", func() bool {
			return c.members[4].stat(t, last).DataLength == size
		})
		var n atomic.Int64
		joiner.wrap = func(inner peernet.Network) peernet.Network { return countingNetwork{inner, &n} }
		start := func(phase string, maxCopies float64) {
			t.Helper()
			n.Store(0)
			c.start(joiner)
			c.until("the joining member has all records", func() bool {
				return joiner.stat(t, last).DataLength == size && joiner.tier.Stats().Records >= records
			})
			<-time.After(time.Minute)
			if copies := float64(n.Load()) / (records * size); copies > maxCopies {
				t.Errorf("%s: received %.2f copies of the records, want at most %.2f",
					phase, copies, maxCopies)
			}
			c.stop(joiner)
		}
		start("a new member", 1.3)
		a.do(t, 0, create("/services/new", tiers.Persistent))
		start("restarted member", 0.1)
	})
}
