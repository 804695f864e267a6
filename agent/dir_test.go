package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// countingNetwork counts the bytes received from members.
type countingNetwork struct {
	peernet.Network
	n atomic.Int64
}

func (m *countingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := m.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &countingConn{c, m}, nil
}

type countingConn struct {
	net.Conn
	m *countingNetwork
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.m.n.Add(int64(n))
	return n, err
}

// An agent that starts offline serves its disk cache. When a member returns, the agent downloads
// only the changes.
func TestOfflineStartServesDiskCacheAndResumes(t *testing.T) {
	dir := t.TempDir()
	faketime.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create("/config", ""), create("/config/a", `"1"`), create("/config/api", ""),
			create("/locks", ""))
		for i := range 200 {
			c.do(create(fmt.Sprintf("/config/api/i%d", i), strings.Repeat("x", 100)))
		}
		m := &countingNetwork{Network: c.net.Host("10.0.1.1")}
		cfg := Config{Network: m, Dir: dir, Mirror: []string{"/config/api"}}
		a := c.open(cfg)
		if _, err := a.Tier().Read(t.Context(), tiers.Query{Path: "/config/a"}); err != nil {
			t.Fatal(err)
		}
		<-time.After(time.Minute)
		if err := a.Close(); err != nil {
			t.Fatal(err)
		}
		all := m.n.Load()

		c.kill(0)
		c.kill(1)
		<-time.After(time.Hour)
		started := time.Now()
		a = c.open(cfg)
		v, err := config.Bind[string](t.Context(), a, "/config/a", config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		var stale *config.StaleError
		if !errors.As(v.Err(), &stale) || time.Since(stale.Since) < time.Hour || v.Load() != "1" {
			t.Errorf("offline config = %q, %v; want 1 and a StaleError of at least 1h",
				v.Load(), v.Err())
		}
		w, err := discovery.Follow(t.Context(), a, "/config/api")
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if s := w.Set(); s.Len() != 200 || s.Rule() != discovery.KeptCut ||
			!errors.Is(s.Err(), tiers.ErrStale) {
			t.Errorf("offline discovery = %d instances, rule %v, %v; want 200, KeptCut, ErrStale",
				s.Len(), s.Rule(), s.Err())
		}
		_, err = a.Tier().Read(t.Context(), tiers.Query{Path: "/locks"})
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			t.Errorf("offline strong read = %v, want ErrUnavailable", err)
		}
		_, err = tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{set("/config/a", "3")}})
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			t.Errorf("offline write = %v, want ErrUnavailable", err)
		}
		if took := time.Since(started); took > 2*time.Second {
			t.Errorf("offline start and requests took %v, want at most 2s", took)
		}

		m.n.Store(0)
		c.do(set("/config/a", `"2"`), create("/config/api/new", "x"))
		c.start(1)
		<-time.After(10 * time.Second)
		if s := w.Set(); v.Load() != "2" || v.Err() != nil || s.Len() != 201 ||
			s.Rule() != discovery.Live {
			t.Errorf("after reconnecting: config = %q, %v; %d instances, rule %v; want 2, nil; 201, Live",
				v.Load(), v.Err(), s.Len(),
				s.Rule())
		}
		if n := m.n.Load(); n > all/5 {
			t.Errorf("resuming downloaded %d bytes, want at most a fifth of the initial %d", n, all)
		} else {
			t.Logf("resuming downloaded %d bytes; the initial load took %d", n, all)
		}
	})
}
