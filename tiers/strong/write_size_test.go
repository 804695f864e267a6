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
	"time"

	"github.com/hashicorp/raft"

	"github.com/strata-coord/strata/internal/peernet"
	"github.com/strata-coord/strata/internal/store/tree"
	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/internal/testkit/longtest"
	"github.com/strata-coord/strata/tiers"
)

// throttledNetwork limits the bandwidth to addresses with the prefix to. Small messages are not
// delayed.
type throttledNetwork struct {
	peernet.Network
	to   string
	rate int
}

func (s throttledNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := s.Network.Dial(ctx, addr)
	if err == nil && strings.HasPrefix(addr, s.to) {
		return &throttledConn{Conn: c, rate: s.rate}, nil
	}
	return c, err
}

// throttledConn limits writes to rate bytes per second. Like TCP, it fails a write after its
// deadline.
type throttledConn struct {
	net.Conn
	rate     int
	deadline atomic.Int64
}

func (s *throttledConn) note(t time.Time) {
	if t.IsZero() {
		s.deadline.Store(0)
	} else {
		s.deadline.Store(t.UnixNano())
	}
}

func (s *throttledConn) SetDeadline(t time.Time) error { s.note(t); return s.Conn.SetDeadline(t) }
func (s *throttledConn) SetWriteDeadline(t time.Time) error {
	s.note(t)
	return s.Conn.SetWriteDeadline(t)
}

func (s *throttledConn) Write(b []byte) (n int, err error) {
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

// limitBandwidth restarts all members on a network with limited bandwidth to addresses with the
// prefix to.
func (c *cluster) limitBandwidth(to string, rate int) {
	tune := c.tune
	c.tune = func(cfg *Config) {
		if tune != nil {
			tune(cfg)
		}
		m := c.members[cfg.Name[1]-'1']
		if err := cfg.Port.Close(); err != nil {
			c.t.Fatal(err)
		}
		port, err := peernet.Open(
			throttledNetwork{c.net.Host(m.ip), to, rate}, m.ip+":7400", peernet.Options{},
		)
		if err != nil {
			c.t.Fatal(err)
		}
		cfg.Port = port
	}
	for _, m := range c.members {
		c.stop(m)
		c.start(m)
	}
}

// slowLog limits log writes to rate bytes per second.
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

// Values of 15 MiB cause no election, although sending or storing one outlasts the heartbeat
// timeout.
func TestLargeValuesCauseNoElection(t *testing.T) {
	longtest.Require(t)
	for _, slow := range []string{"network", "disk"} {
		t.Run(slow, func(t *testing.T) {
			faketime.Test(t, func(t *testing.T) {
				c := tunedCluster(t, 3, func(cfg *Config) { cfg.MaxTxn = 32 << 20 })
				if slow == "network" {
					c.limitBandwidth("10.0.0.", 10<<20)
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
					t.Errorf("term = %d, want %d", now, term)
				}
			})
		})
	}
}

// An entry that the log could not read back is rejected, regardless of MaxTxn.
func TestEntriesAboveLogLimitAreRejected(t *testing.T) {
	longtest.Slow(t)
	faketime.Test(t, func(t *testing.T) {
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
			t.Errorf("64 MiB write = %v, want a TooLargeError with MaxTxnLimit and the path", err)
		}
		many := tiers.Txn{Ops: make([]tiers.Op, 2<<20)} // the encoding overhead exceeds the limit
		for i := range many.Ops {
			many.Ops[i] = tiers.Op{
				Kind: tiers.OpCheck, Path: "/x", Version: -1, TTL: 1 << 62, Timeout: 1 << 62,
			}
		}
		if _, err := tiers.Do(t.Context(), m.tier, many); !errors.Is(err, tiers.ErrTooLarge) {
			t.Errorf("transaction with 2 Mi operations = %v, want ErrTooLarge", err)
		}
		m.do(t, 0, set("/x", string(make([]byte, 62<<20))))
		if _, err := encode(
			&tree.Entry{Key: make([]byte, maxEntry)}, 0,
		); !errors.Is(err, tiers.ErrTooLarge) {
			t.Errorf("encode of an oversized entry = %v, want ErrTooLarge", err)
		}
	})
}
