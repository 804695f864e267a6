package strong

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
	"github.com/strata-coord/strata/tiers/internal/tree"
)

// narrowNetwork lets through so many bytes a second to addresses that begin with to; small messages
// have room.
type narrowNetwork struct {
	peernet.Network
	to   string
	rate int
}

func (s narrowNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.Network.Dial(ctx, addr)
	if err == nil && strings.HasPrefix(addr, s.to) {
		return &narrowConn{Conn: c, rate: s.rate}, nil
	}
	return c, err
}

// narrowConn fails a write that is behind its deadline, as TCP does.
type narrowConn struct {
	net.Conn
	rate     int
	deadline atomic.Int64
}

func (s *narrowConn) note(t time.Time) {
	if t.IsZero() {
		s.deadline.Store(0)
	} else {
		s.deadline.Store(t.UnixNano())
	}
}

func (s *narrowConn) SetDeadline(t time.Time) error { s.note(t); return s.Conn.SetDeadline(t) }
func (s *narrowConn) SetWriteDeadline(t time.Time) error {
	s.note(t)
	return s.Conn.SetWriteDeadline(t)
}

func (s *narrowConn) Write(b []byte) (n int, err error) {
	for len(b) > 0 {
		part := b[:min(len(b), 64<<10)]
		if len(part) > 1000 {
			time.Sleep(time.Duration(len(part)) * time.Second / time.Duration(s.rate))
		}
		if d := s.deadline.Load(); d != 0 && time.Now().UnixNano() > d {
			return n, os.ErrDeadlineExceeded
		}
		m, err := s.Conn.Write(part)
		n += m
		if err != nil {
			return n, err
		}
		b = b[len(part):]
	}
	return n, nil
}

// slowWay opens all members again on a network that is slow towards some.
func (c *cluster) slowWay(to string, rate int) {
	tune := c.tune
	c.tune = func(cfg *Config) {
		if tune != nil {
			tune(cfg)
		}
		m := c.members[cfg.Name[1]-'1']
		if err := m.port.Close(); err != nil {
			c.t.Fatal(err)
		}
		port, err := peernet.Open(
			narrowNetwork{c.net.Host(m.ip), to, rate}, m.ip+":7400", peernet.Options{},
		)
		if err != nil {
			c.t.Fatal(err)
		}
		m.port, cfg.Port = port, port
	}
	for _, m := range c.members {
		c.stop(m)
		c.start(m)
	}
}

// A member behind a way of 2 MiB a second catches up with entries that take longer than any
// deadline, and with a snapshot.
func TestSlowWayToAMember(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		t.Run(fmt.Sprintf("snapshot=%v", snapshot), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3)
				c.slowWay("10.0.0.3", 2<<20)
				c.form()
				slow := c.members[2]
				c.stop(slow)
				l := c.leader("m3")
				for i := range 60 {
					l.do(
						t, 0,
						create(
							fmt.Sprintf("/n%d", i), string(make([]byte, 1<<20)), tiers.Persistent,
						),
					)
				}
				if snapshot {
					l.tier.reload(func(rc *raft.ReloadableConfig) { rc.TrailingLogs = 0 })
					if err := l.tier.raft.Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
				}
				begin := time.Now()
				c.start(slow)
				select {
				case <-slow.tier.applied.reached(l.tier.applied.load()):
				case <-time.After(40 * time.Second): // 30 are needed
					t.Errorf(
						"it has applied %d of %d entries after %v", slow.tier.applied.load(),
						l.tier.applied.load(), time.Since(begin),
					)
				}
			})
		})
	}
}

// slowLog writes so many bytes a second.
type slowLog struct {
	raft.LogStore
	rate int
}

func (s slowLog) StoreLogs(xs []*raft.Log) error {
	for _, x := range xs {
		time.Sleep(time.Duration(len(x.Data)) * time.Second / time.Duration(s.rate))
	}
	return s.LogStore.StoreLogs(xs)
}

// Values of 15 MiB, which take longer than a sign of life may, on the way to the leader or on its
// disk, depose nobody.
func TestBigValuesDeposeNoLeader(t *testing.T) {
	longtest.Require(t)
	for _, slow := range []string{"network", "disk"} {
		t.Run(slow, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := tunedCluster(t, 3, func(cfg *Config) { cfg.MaxTxn = 32 << 20 })
				if slow == "network" {
					c.slowWay("10.0.0.", 10<<20)
				} else {
					for _, m := range c.members {
						c.stop(m)
						m.stores.Log = slowLog{m.stores.Log, 10 << 20}
						c.start(m)
					}
				}
				c.form()
				l := c.leader("")
				term := l.tier.raft.CurrentTerm()
				for i := range 2 {
					for _, m := range c.members {
						m.do(
							t, 0,
							create(
								fmt.Sprintf("/%s-%d", m.name, i), string(make([]byte, 15<<20)),
								tiers.Persistent,
							),
						)
					}
				}
				if now := l.tier.raft.CurrentTerm(); now != term {
					t.Errorf("the leader of term %d was replaced: it is term %d", term, now)
				}
			})
		})
	}
}

// What the log could not read back is refused before it gets there, whatever MaxTxn says.
func TestWhatTheLogCanHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := tunedCluster(t, 1, func(cfg *Config) { cfg.MaxTxn = 256 << 20 })
		c.form()
		m := c.members[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		_, err := tiers.Do(
			t.Context(), m.tier,
			tiers.Txn{
				Ops: []tiers.Op{
					{Kind: tiers.OpCheck, Path: "/", Version: -1},
					set("/x", string(make([]byte, 64<<20))),
				},
			},
		)
		var large *tiers.TooLargeError
		if !errors.As(err, &large) || !errors.Is(err, tiers.ErrTooLarge) ||
			large.Limit != MaxTxnLimit || !strings.Contains(err.Error(), "/x") {
			t.Errorf("64 MiB: %v", err)
		}
		many := tiers.Txn{Ops: make([]tiers.Op, 2<<20)} // each takes more than it seems
		for i := range many.Ops {
			many.Ops[i] = tiers.Op{
				Kind: tiers.OpCheck, Path: "/x", Version: -1, TTL: 1 << 62, Timeout: 1 << 62,
			}
		}
		if _, err := tiers.Do(t.Context(), m.tier, many); !errors.Is(err, tiers.ErrTooLarge) {
			t.Errorf("many ops: %v", err)
		}
		m.do(t, 0, set("/x", string(make([]byte, 62<<20))))
		if _, err := encode(
			&tree.Entry{Key: make([]byte, maxEntry)}, 0,
		); !errors.Is(err, tiers.ErrTooLarge) {
			t.Errorf("an entry beyond the limit: %v", err)
		}
	})
}
