package agentclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/agent/agentserver"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// feedCache applies the batches of a feed.
type feedCache struct {
	t        *testing.T
	znodes   map[string]tiers.Change
	last     *tiers.Batch
	received int
}

func (c *feedCache) until(f tiers.Feed, done func() bool) {
	c.t.Helper()
	for c.last == nil || !c.last.Complete || !done() {
		b, err := f.Next(c.t.Context())
		if err != nil {
			c.t.Fatal(err)
		}
		if b.RenewAll {
			c.znodes = make(map[string]tiers.Change)
		}
		for _, x := range b.Changes {
			c.received++
			if delete(c.znodes, x.Path); !x.Deleted {
				c.znodes[x.Path] = x
			}
		}
		c.last = b
	}
}

func (c *feedCache) sum() (sum uint64) {
	for _, x := range c.znodes {
		sum += x.Sum()
	}
	return sum
}

// A remote feed delivers every change and never overstates its freshness.
func TestFeedDeliversChangesAndResumesAfterReconnect(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.net.SetDelay(2*time.Millisecond, 20*time.Millisecond)
		c := h.client()
		do := func(ops ...tiers.Op) {
			t.Helper()
			if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: ops}); err != nil {
				t.Fatal(err)
			}
		}
		secret := create("/a/secret", tiers.Persistent)
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll,
			Who: tiers.Identity{Scheme: "digest", ID: "a:b"}}}
		do(create("/a", tiers.Persistent), secret)
		f, err := c.Feed(tiers.FeedQuery{Path: "/a", Caller: []tiers.Identity{{Scheme: "super"}}})
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cache := &feedCache{t: t}
		written := time.Now()
		for i := range 200 {
			path := fmt.Sprintf("/a/%d", i)
			op := create(path, tiers.Persistent)
			op.Data = []byte(path)
			do(op)
			written = time.Now()
			cache.until(f, func() bool {
				if cache.last.Fresh.After(written) && cache.znodes[path].Path == "" {
					t.Errorf("the feed reports completeness as of %v ago, but lacks %s",
						time.Since(written), path)
				}
				return string(cache.znodes[path].Data) == path
			})
		}
		cache.until(f, func() bool { return cache.last.Fresh.After(written) })
		if age := time.Since(cache.last.Fresh); age > time.Second {
			t.Errorf("feed staleness = %v, want at most 1s", age)
		}
		if cache.sum() != cache.last.Sum ||
			!maps.EqualFunc(cache.znodes, cache.znodes, func(a, _ tiers.Change) bool {
				return len(a.ACL) == 1
			}) || cache.znodes["/a/secret"].ACL[0] != secret.ACL[0] {
			t.Errorf("cache of %d znodes has the wrong checksum or lacks ACLs", len(cache.znodes))
		}
		h.kill(0)
		for err == nil {
			_, err = f.Next(t.Context())
		}
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Next() without a member = %v, want ErrUnavailable", err)
		}
		h.start(0)
		cache.received = 0
		resumed, err := c.Feed(tiers.FeedQuery{Path: "/a", From: cache.last.At,
			Caller: []tiers.Identity{{Scheme: "super"}}})
		if err != nil {
			t.Fatal(err)
		}
		cache.last = nil
		cache.until(resumed, func() bool { return true })
		if resumed.Close(); cache.received > 0 {
			t.Errorf("the resumed feed sent %d znodes, want 0", cache.received)
		}
		if _, err := resumed.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("Next() after Close = %v, want ErrClosed", err)
		}
	})
}

func TestSlowFeedReaderSkipsIntermediateStates(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		op := create("/a", tiers.Persistent)
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
			t.Fatal(err)
		}
		f, err := c.Feed(tiers.FeedQuery{Path: "/a"})
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		const writes = 300
		for i := range writes {
			data := []byte(fmt.Sprint(i, strings.Repeat(" ", 100<<10)))
			op := tiers.Op{Kind: tiers.OpSetData, Path: "/a", Data: data, Version: tiers.AnyVersion}
			if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		cache := &feedCache{t: t}
		cache.until(f, func() bool {
			return strings.HasPrefix(string(cache.znodes["/a"].Data), fmt.Sprint(writes-1, " "))
		})
		if cache.received > 30 {
			t.Errorf("the slow reader received %d states, want at most 30", cache.received)
		}
	})
}

// countingConn counts Read calls. On simnet, each corresponds to one write by the peer.
type countingConn struct {
	net.Conn

	n *atomic.Int64
}

func (r countingConn) Read(b []byte) (int, error) {
	r.n.Add(1)
	return r.Conn.Read(b)
}

// The idle batches of all feeds share a write, twice per second.
func TestIdleFeedsShareHeartbeatWrites(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		var n atomic.Int64
		c := Open(Config{
			Members: h.addrs, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := h.net.Host("10.0.1.1").Dial(ctx, addr)
				return countingConn{conn, &n}, err
			},
		})
		defer c.Close()
		var all []tiers.Feed
		for i := range 20 {
			op := create(fmt.Sprint("/", i), tiers.Persistent)
			if _, err := tiers.Do(t.Context(), c, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			f, err := c.Feed(tiers.FeedQuery{Path: op.Path})
			if err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			all = append(all, f)
		}
		<-time.After(time.Second)
		before := n.Load()
		<-time.After(10 * time.Second)
		if n := n.Load() - before; n > 40 {
			t.Errorf("the member wrote %d times in 10s, want at most 40", n)
		}
		for _, f := range all {
			cache := &feedCache{t: t}
			cache.until(f, func() bool { return time.Since(cache.last.Fresh) < time.Second })
		}
	})
}

func TestFeedOmitsZnodesThatAgentCannotRead(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.identity = agentserver.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		secret := create("/a", tiers.Persistent)
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll,
			Who: tiers.Identity{Scheme: "x509", ID: "CN=db"}}}
		if _, err := tiers.Do(t.Context(), h.Tier, tiers.Txn{Ops: []tiers.Op{secret}}); err != nil {
			t.Fatal(err)
		}
		f, err := h.client().Feed(tiers.FeedQuery{Path: "/a",
			Caller: []tiers.Identity{{Scheme: "super"}}})
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cache := &feedCache{t: t}
		cache.until(f, func() bool { return true })
		if len(cache.znodes) > 0 {
			t.Errorf("the feed delivered %v, want no znodes", cache.znodes)
		}
	})
}
