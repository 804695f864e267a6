package strong

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/strata-coord/strata/tiers"
)

// slowCluster has three members with slow logs.
func slowCluster(t *testing.T, speed int) *cluster {
	c := tunedCluster(t, 3, func(cfg *Config) {
		cfg.DiskDeadline = time.Minute
		open := cfg.Stores
		cfg.Stores = func() (*Stores, error) {
			s, err := open()
			s.Log = slowLog{s.Log, speed}
			return s, err
		}
	})
	c.form()
	return c
}

const (
	logSpeed = 4 << 20
	bulkSize = 32 << 10
	underWay = 4
	tooMany  = 40 // writers with underWay writes each: five seconds of the log's time
)

// overload has sessions write at all members, until stop is called, which returns how much they
// wrote in a second. Each writes several values at a time.
func (c *cluster) overload() (stop func() (bytes int)) {
	var work sync.WaitGroup
	var over atomic.Bool
	var wrote atomic.Int64
	var ids []tiers.SessionID
	for i := range tooMany {
		id, _ := tiers.NewSessionID(1, 1, uint32(100+i))
		m := c.members[i%len(c.members)]
		m.do(c.t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(c.t, id, create(fmt.Sprintf("/bulk%d", i), "", tiers.Persistent))
		ids = append(ids, id)
	}
	begun, value := time.Now(), strings.Repeat("x", bulkSize)
	for i, id := range ids {
		m, path := c.members[i%len(c.members)], fmt.Sprintf("/bulk%d", i)
		for range underWay {
			work.Go(func() {
				for !over.Load() {
					m.do(c.t, id, set(path, value))
					wrote.Add(bulkSize)
				}
			})
		}
	}
	return func() int {
		over.Store(true)
		took := time.Since(begun)
		n := int(wrote.Load())
		work.Wait()
		return int(float64(n) / took.Seconds())
	}
}

// While sessions write more than the log takes, locks are taken and released, and sessions closed,
// as if little was to be written, and a little write goes before the large ones of others. Those go
// on.
func TestUrgentFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := slowCluster(t, logSpeed)
		stop := c.overload()
		time.Sleep(4 * time.Second) // until the members know how fast the log is
		var work sync.WaitGroup
		ask := func(m *member, id tiers.SessionID) {
			within := func(most time.Duration, what string, op tiers.Op) tiers.Receipt {
				begun := time.Now()
				r := m.do(t, id, op)
				if took := time.Since(begun); took > most {
					t.Errorf("at %s: %s took %v, want at most %v", m.name, what, took, most)
				}
				return r
			}
			const soon = 2 * time.Second
			within(soon, "opening a session",
				tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
			r := within(soon, "taking a lock", create("/lock-", "", tiers.EphemeralSequential))
			within(soon, "releasing it",
				tiers.Op{Kind: tiers.OpDelete, Path: r.Results[0].Path, Version: tiers.AnyVersion})
			within(2*soon, "a little write", create("/small"+m.name, "", tiers.Persistent))
			within(soon, "closing the session", tiers.Op{Kind: tiers.OpCloseSession})
		}
		for i, m := range c.members {
			id, _ := tiers.NewSessionID(1, 1, uint32(i+1))
			work.Go(func() { ask(m, id) })
		}
		work.Wait()
		if got := stop(); got < logSpeed/2 {
			t.Errorf("the others wrote %d bytes a second, of %d", got, logSpeed)
		}
	})
}

// Of the writes without a session, those that would wait for long are refused, and told when to
// come again. So all have an answer in time.
func TestRefusedInOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := slowCluster(t, logSpeed)
		m := c.others(c.leader(""))[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		const many = 400 // three seconds of the log's time
		write := tiers.Txn{Ops: []tiers.Op{set("/x", strings.Repeat("x", bulkSize))}}
		flood := func(do func()) {
			var work sync.WaitGroup
			for range many {
				work.Go(do)
			}
			work.Wait()
		}
		// Who can wait comes again, and gets through. The member learns how fast the log is.
		flood(func() { m.do(t, 0, write.Ops...) })

		before := m.tier.Status().Waiting.Refused
		var answered, refused atomic.Int32
		write.Waits = true
		flood(func() {
			begun := time.Now()
			_, err := m.tier.Submit(t.Context(), write).Wait(t.Context())
			var limited *tiers.LimitedError
			switch took := time.Since(begun); {
			case took > 2*time.Second:
				t.Errorf("an answer took %v", took)
			case err == nil:
				answered.Add(1)
			case errors.As(err, &limited) && errors.Is(err, tiers.ErrUnavailable) &&
				limited.After > 0 && limited.After <= tiers.MaxThrottleDelay:
				refused.Add(1)
			default:
				t.Error(err)
			}
		})
		if a, r := answered.Load(), refused.Load(); a < many/10 || r < many/10 {
			t.Errorf("%d were answered, %d refused", a, r)
		}
		if n := m.tier.Status().Waiting; n.Writes != 0 ||
			n.Refused-before != int64(refused.Load()) {
			t.Errorf("%+v", n)
		}
	})
}

// A write whose caller gives up while it waits is never done, and the caller is told so. What its
// session has sent before and after it is done.
func TestGivenUpInOverload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := slowCluster(t, logSpeed)
		m := c.members[0]
		id, _ := tiers.NewSessionID(1, 1, 1)
		m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(t, id, create("/x", "", tiers.Persistent))
		stop := c.overload()
		time.Sleep(time.Second)
		submit := func(op tiers.Op) *tiers.Pending {
			return m.tier.Submit(t.Context(), tiers.Txn{Session: id, Ops: []tiers.Op{op}})
		}
		for range 20 {
			submit(set("/x", strings.Repeat("x", bulkSize)))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err := tiers.Do(ctx, m.tier,
			tiers.Txn{Session: id, Ops: []tiers.Op{create("/never", "", tiers.Persistent)}})
		var limited *tiers.LimitedError
		if !errors.As(err, &limited) || !errors.Is(err, context.DeadlineExceeded) ||
			errors.Is(err, tiers.ErrUnknownOutcome) {
			t.Errorf("who gives up is told: %v", err)
		}
		if r, err := submit(set("/x", "last")).Wait(t.Context()); err != nil ||
			r.Results[0].Stat.Version != 21 {
			t.Errorf("what follows it: %+v, %v", r.Results, err)
		}
		stop()
		_, err = m.tier.Read(t.Context(), tiers.Query{Path: "/never"})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("a write of which nothing was to be done: %v", err)
		}
	})
}

// What goes ahead of others.
func TestUrgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 1)
		c.form()
		m := c.members[0]
		id, _ := tiers.NewSessionID(1, 1, 1)
		m.do(t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(t, id, create("/held", "", tiers.Ephemeral))
		m.do(t, id, create("/kept", "", tiers.Persistent))
		remove := func(path string) tiers.Op { return tiers.Op{Kind: tiers.OpDelete, Path: path} }
		check := tiers.Op{Kind: tiers.OpCheck, Path: "/kept"}
		for _, x := range []struct {
			what string
			ops  []tiers.Op
			want bool
		}{
			{"a session's end", []tiers.Op{{Kind: tiers.OpCloseSession}}, true},
			{"taking a lock", []tiers.Op{create("/lock-", "", tiers.EphemeralSequential)}, true},
			{"releasing it", []tiers.Op{check, remove("/held")}, true},
			{"an operator's limit", []tiers.Op{set(tiers.OwnPath+"/limits", "{}")}, true},
			{"its first one", []tiers.Op{create(tiers.OwnPath, "", tiers.Persistent)}, true},
			{"a check alone", []tiers.Op{check}, false},
			{"a value", []tiers.Op{set("/kept", "x")}, false},
			{"a value beside a lock", []tiers.Op{remove("/held"), set("/kept", "x")}, false},
			{"a znode that is gone", []tiers.Op{remove("/gone")}, false},
			{"a piece of a large value", []tiers.Op{
				create(tiers.PiecesPath+"/1", "x", tiers.Persistent)}, false},
			{"much data", []tiers.Op{set("/held", strings.Repeat("x", urgentBytes+1))}, false},
		} {
			if got := urgent(m.tier.tree, &tiers.Txn{Session: id, Ops: x.ops}); got != x.want {
				t.Errorf("%s: %v", x.what, got)
			}
		}
	})
}
