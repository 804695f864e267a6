package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/coord/config"
	"github.com/strata-coord/strata/coord/discovery"
	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/tiers"
)

// meter counts the bytes that come from members.
type meter struct {
	peernet.Network
	n atomic.Int64
}

func (m *meter) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := m.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &metered{c, m}, nil
}

type metered struct {
	net.Conn
	m *meter
}

func (c *metered) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.m.n.Add(int64(n))
	return n, err
}

// An agent that starts without any member has what it knew last; when members come back, it is sent
// what it has missed.
func TestStartWithoutMembers(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2)
		c.do(create("/config", ""), create("/config/a", `"1"`), create("/config/api", ""), create("/locks", ""))
		for i := range 200 {
			c.do(create(fmt.Sprintf("/config/api/i%d", i), strings.Repeat("x", 100)))
		}
		m := &meter{Network: c.net.Host("10.0.1.1")}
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
		begun := time.Now()
		a = c.open(cfg)
		v, err := config.Bind[string](t.Context(), a, "/config/a", config.JSON)
		if err != nil {
			t.Fatal(err)
		}
		defer v.Close()
		var stale *config.StaleError
		if !errors.As(v.Err(), &stale) || time.Since(stale.Since) < time.Hour || v.Load() != "1" {
			t.Errorf("configuration: %q, %v", v.Load(), v.Err())
		}
		w, err := discovery.Follow(t.Context(), a, "/config/api")
		if err != nil {
			t.Fatal(err)
		}
		defer w.Close()
		if s := w.Set(); s.Len() != 200 || s.Rule() != discovery.KeptCut ||
			!errors.Is(s.Err(), tiers.ErrStale) {
			t.Errorf("%d instances, %v: %v", s.Len(), s.Rule(), s.Err())
		}
		_, err = a.Tier().Read(t.Context(), tiers.Query{Path: "/locks"})
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			t.Errorf("a strong read: %v", err)
		}
		_, err = tiers.Do(t.Context(), a.Tier(), tiers.Txn{Ops: []tiers.Op{set("/config/a", "3")}})
		if !errors.Is(err, tiers.ErrUnavailable) || !strings.Contains(err.Error(), "no member") {
			t.Errorf("a write: %v", err)
		}
		if took := time.Since(begun); took > 2*time.Second {
			t.Errorf("all that took %v", took)
		}

		m.n.Store(0)
		c.do(set("/config/a", `"2"`), create("/config/api/new", "x"))
		c.start(1)
		<-time.After(10 * time.Second)
		if s := w.Set(); v.Load() != "2" || v.Err() != nil || s.Len() != 201 ||
			s.Rule() != discovery.Live {
			t.Errorf("with a member: %q, %v; %d instances, %v", v.Load(), v.Err(), s.Len(),
				s.Rule())
		}
		if n := m.n.Load(); n > all/5 {
			t.Errorf("%d bytes came, and %d at the first start", n, all)
		} else {
			t.Logf("%d bytes came, and %d at the first start", n, all)
		}
	})
}
