package zkcompat_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/zkcompat"
	"github.com/strata-coord/strata/zkcompat/jute"
)

// minShare is how many requests of a connection may be under way beside many others.
const leastShare = 32

// Others' requests wait behind a few of a client that sends hundreds at once. While it is alone,
// all of them are under way.
func TestShares(t *testing.T) {
	eachWay(t, func(t *testing.T, way option) {
		const many = 500
		w := newWorld(t, way)
		w.server.CountFor(time.Hour)
		noisy := w.dial()
		noisy.greet(jute.ConnectRequest{Timeout: 60_000}) // a share counts for a quarter of that
		noisy.do(create("/n", ""), 0)
		flood := func(underWay int) (release func()) {
			release = w.tier.Hold()
			for range many {
				noisy.node(set("/n", ""))
			}
			w.until(func() bool { return w.server.Stats().Outstanding >= underWay })
			return release
		}
		answers := func() {
			for xid := noisy.xid - many + 1; xid <= noisy.xid; xid++ {
				noisy.want(xid, 0)
			}
		}
		release := flood(many)
		release()
		answers()

		var quiet []*raw
		for range leastShare {
			c := w.connect()
			c.do(get("/", false), 0)
			quiet = append(quiet, c)
		}
		release = flood(leastShare)
		for _, c := range quiet {
			c.node(get("/n", false))
			c.sendAs(jute.XidPing, jute.OpPing, nil)
			c.want(jute.XidPing, 0) // so the read is under way
		}
		release()
		for _, c := range quiet {
			r := c.want(c.xid, 0)
			r.Buffer()
			if n := r.stat().Version - many; n > leastShare {
				t.Errorf("%d requests of another client went first", n)
			}
		}
		answers()
	})
}

// When no answers come, as without a leader, heartbeats behind many requests are seen in time. When
// the others have been silent for a while, a connection counts as alone.
func TestSharesEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const many = 100
		l := newPipes()
		w := newWorld(t, func(c *zkcompat.Config) {
			c.Listen.Close()
			c.Listen = l
		})
		noisy := l.connect(t)
		for range leastShare {
			l.connect(t).do(get("/", false), 0)
		}
		var work sync.WaitGroup
		flood := func() (release func()) {
			release = w.tier.Hold()
			work.Go(func() {
				for range many {
					noisy.node(set("/", ""))
				}
				noisy.sendAs(jute.XidPing, jute.OpPing, nil)
			})
			synctest.Wait()
			return release
		}
		for _, c := range []struct {
			underWay int
			ping     time.Duration // comes after that
		}{{leastShare, time.Second}, {many, 0}} {
			begun, release := time.Now(), flood()
			if n := w.server.Stats().Outstanding; n != c.underWay {
				t.Errorf("%d requests are under way, want %d", n, c.underWay)
			}
			noisy.want(jute.XidPing, 0)
			if took := time.Since(begun); took != c.ping {
				t.Errorf("a heartbeat was answered after %v, want %v", took, c.ping)
			}
			work.Wait()
			release()
			for xid := noisy.xid - many + 1; xid <= noisy.xid; xid++ {
				noisy.want(xid, 0)
			}
			time.Sleep(time.Second)
		}
	})
}
