package client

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

	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/remote/internal/server"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// feedCache applies the batches of a feed.
type feedCache struct {
	t      *testing.T
	znodes map[string]tiers.Change
	last   *tiers.Batch
	told   int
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
			c.told++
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
func TestFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.net.SetDelay(2*time.Millisecond, 20*time.Millisecond)
		c := h.client()
		do := func(ops ...tiers.Op) {
			t.Helper()
			if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: ops}); err != nil {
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
		copied := &feedCache{t: t}
		written := time.Now()
		for i := range 200 {
			path := fmt.Sprintf("/a/%d", i)
			op := create(path, tiers.Persistent)
			op.Data = []byte(path)
			do(op)
			written = time.Now()
			copied.until(f, func() bool {
				if copied.last.Fresh.After(written) && copied.znodes[path].Path == "" {
					t.Errorf("it claims to have all that is %v old, and lacks %s",
						time.Since(written), path)
				}
				return string(copied.znodes[path].Data) == path
			})
		}
		copied.until(f, func() bool { return copied.last.Fresh.After(written) })
		if age := time.Since(copied.last.Fresh); age > time.Second {
			t.Errorf("it is %v old", age)
		}
		if copied.sum() != copied.last.Sum ||
			!maps.EqualFunc(copied.znodes, copied.znodes, func(a, _ tiers.Change) bool {
				return len(a.ACL) == 1
			}) || copied.znodes["/a/secret"].ACL[0] != secret.ACL[0] {
			t.Errorf("%d znodes, of another sum, or without their ACLs", len(copied.znodes))
		}
		h.kill(0)
		for err == nil {
			_, err = f.Next(t.Context())
		}
		if !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("without a member: %v", err)
		}
		h.start(0)
		copied.told = 0
		again, err := c.Feed(tiers.FeedQuery{Path: "/a", From: copied.last.At,
			Caller: []tiers.Identity{{Scheme: "super"}}})
		if err != nil {
			t.Fatal(err)
		}
		copied.last = nil
		copied.until(again, func() bool { return true })
		if again.Close(); copied.told > 0 {
			t.Errorf("%d znodes are told again", copied.told)
		}
		if _, err := again.Next(t.Context()); !errors.Is(err, tiers.ErrClosed) {
			t.Errorf("a feed that was closed: %v", err)
		}
	})
}

// A slow reader skips intermediate states.
func TestSlowFeed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		c := h.client()
		op := create("/a", tiers.Persistent)
		if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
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
			if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: []tiers.Op{op}}); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
		}
		copied := &feedCache{t: t}
		copied.until(f, func() bool {
			return strings.HasPrefix(string(copied.znodes["/a"].Data), fmt.Sprint(writes-1, " "))
		})
		if copied.told > 30 {
			t.Errorf("a reader who came late was told %d states", copied.told)
		}
	})
}

// reads counts what comes over a connection, in pieces as they were written.
type reads struct {
	net.Conn

	n *atomic.Int64
}

func (r reads) Read(b []byte) (int, error) {
	r.n.Add(1)
	return r.Conn.Read(b)
}

// The idle batches of all feeds share a write, twice per second.
func TestQuietFeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		var n atomic.Int64
		c, err := Open(Config{
			Members: h.addrs, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				conn, err := h.net.Host("10.0.1.1").Dial(ctx, addr)
				return reads{conn, &n}, err
			},
		})
		if err != nil {
			t.Fatal(err)
		}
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
			t.Errorf("%d writes in 10 seconds", n)
		}
		for _, f := range all {
			copied := &feedCache{t: t}
			copied.until(f, func() bool { return time.Since(copied.last.Fresh) < time.Second })
		}
	})
}

func TestFeedsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.who = server.Agent{Identities: []tiers.Identity{{Scheme: "x509", ID: "CN=web"}}}
		secret := create("/a", tiers.Persistent)
		secret.ACL = []tiers.ACL{{Perms: tiers.PermAll,
			Who: tiers.Identity{Scheme: "x509", ID: "CN=db"}}}
		if _, err := tiers.Do(t.Context(), h.tree, tiers.Txn{Ops: []tiers.Op{secret}}); err != nil {
			t.Fatal(err)
		}
		f, err := h.client().Feed(tiers.FeedQuery{Path: "/a",
			Caller: []tiers.Identity{{Scheme: "super"}}})
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		copied := &feedCache{t: t}
		copied.until(f, func() bool { return true })
		if len(copied.znodes) > 0 {
			t.Errorf("an agent is told what is not for it: %v", copied.znodes)
		}
	})
}
