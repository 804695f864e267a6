package agentclient

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/tiertest/memtier"
)

// Try fails immediately without a member, and the client connects once one starts.
func TestTryFailsImmediatelyWithoutMember(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		h.kill(0)
		strong := tiers.Contract{Tier: "strong", Linearizable: true}
		c := Open(Config{
			Members: h.addrs, Contracts: map[string]tiers.Contract{"/": {Tier: "x"}, "/a": strong},
			Dial: func(ctx context.Context, addr string) (net.Conn, error) {
				return h.net.Host("10.0.1.1").Dial(ctx, addr)
			},
		})
		defer c.Close()
		started := time.Now()
		if err := c.Try(t.Context()); !errors.Is(err, tiers.ErrUnavailable) {
			t.Errorf("Try() without a member = %v, want ErrUnavailable", err)
		}
		_, err := c.Read(t.Context(), tiers.Query{Path: "/a"})
		if took := time.Since(started); !errors.Is(err, tiers.ErrUnavailable) || took > time.Second {
			t.Errorf("Read() = %v after %v, want ErrUnavailable within 1s", err, took)
		}
		if c.Contract("/a/b") != strong || c.Contract("/b").Tier != "x" {
			t.Errorf("offline contracts = %+v, %+v; want the configured ones",
				c.Contract("/a/b"), c.Contract("/b"))
		}
		h.start(0)
		if err := c.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := c.Try(t.Context()); err != nil {
			t.Errorf("Try() with a member = %v, want nil", err)
		}
		if c.Contract("/a/b") == strong {
			t.Error("Contract() returned the configured contract, want the member's")
		}
	})
}

// failingConn closes at its second write, which follows the handshake.
type failingConn struct {
	net.Conn
	writes atomic.Int32
}

func (b *failingConn) Write(p []byte) (int, error) {
	if b.writes.Add(1) == 2 {
		b.Close()
	}
	return b.Conn.Write(p)
}

func TestReconnectsAfterFailureFollowingHandshake(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		var dials atomic.Int32
		c := Open(Config{Members: h.addrs, Dial: func(
			ctx context.Context, addr string,
		) (net.Conn, error) {
			conn, err := h.net.Host("10.0.1.1").Dial(ctx, addr)
			if err == nil && dials.Add(1) == 1 {
				conn = &failingConn{Conn: conn}
			}
			return conn, err
		}})
		defer c.Close()
		started := time.Now()
		if err := c.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(started); took > time.Second || dials.Load() != 2 {
			t.Errorf("Ready took %v and %d connections, want at most 1s and 2", took, dials.Load())
		}
	})
}

func TestAdoptingNewClusterResetsZxid(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		h := newTestCluster(t, 1, memtier.Options{})
		for _, path := range []string{"/a", "/b"} {
			txn := tiers.Txn{Ops: []tiers.Op{create(path, tiers.Persistent)}}
			if _, err := tiers.Do(t.Context(), h.Tier, txn); err != nil {
				t.Fatal(err)
			}
		}
		c := h.client()
		if _, err := c.Read(t.Context(), tiers.Query{Path: "/a"}); err != nil {
			t.Fatal(err)
		}
		before := c.Zxid()
		name, _ := c.Whereabouts()
		h.kill(0)
		synctest.Wait()
		other := newTestCluster(t, 1, memtier.Options{})
		other.kill(0)
		other.net, other.cluster = h.net, "other"
		other.start(0)
		if err := c.Ready(t.Context()); err != nil {
			t.Fatal(err)
		}
		_, err := c.Read(t.Context(), tiers.Query{Path: "/"})
		now, _ := c.Whereabouts()
		if err != nil || c.Zxid() >= before || name != "house" || now != "other" {
			t.Errorf("Read() = %v, zxid %v in cluster %q after %v in %q; want a lower zxid in the new cluster",
				err, c.Zxid(), now, before, name)
		}
	})
}
