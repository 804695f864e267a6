package strong

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/testkit/faketime"
	"github.com/strata-coord/strata/tiers"
)

// slowCluster returns three members whose logs write speed bytes per second.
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
	logSpeed        = 4 << 20
	bulkSize        = 32 << 10
	writesInFlight  = 4
	overloadWriters = 40 // writers; their writes in flight take the log five seconds
)

// overload saturates the log with concurrent writes from sessions at all members. stop ends the
// load and returns its throughput in bytes per second.
func (c *cluster) overload() (stop func() (bytes int)) {
	var work sync.WaitGroup
	var stopped atomic.Bool
	var wrote atomic.Int64
	var ids []tiers.SessionID
	for i := range overloadWriters {
		id, _ := tiers.NewSessionID(1, 1, uint32(100+i))
		m := c.members[i%len(c.members)]
		m.do(c.t, id, tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
		m.do(c.t, id, create(fmt.Sprintf("/bulk%d", i), "", tiers.Persistent))
		ids = append(ids, id)
	}
	begun, value := time.Now(), strings.Repeat("x", bulkSize)
	for i, id := range ids {
		m, path := c.members[i%len(c.members)], fmt.Sprintf("/bulk%d", i)
		for range writesInFlight {
			work.Go(func() {
				for !stopped.Load() {
					m.do(c.t, id, set(path, value))
					wrote.Add(bulkSize)
				}
			})
		}
	}
	return func() int {
		stopped.Store(true)
		took := time.Since(begun)
		n := int(wrote.Load())
		work.Wait()
		return int(float64(n) / took.Seconds())
	}
}

// Under overload, lock and session operations stay fast, small writes overtake large ones, and the
// large ones still make progress.
func TestUrgentWritesStayFastUnderOverload(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := slowCluster(t, logSpeed)
		stop := c.overload()
		time.Sleep(4 * time.Second) // the members measure the log's throughput
		var work sync.WaitGroup
		runSession := func(m *member, id tiers.SessionID) {
			within := func(limit time.Duration, name string, op tiers.Op) tiers.Receipt {
				begun := time.Now()
				r := m.do(t, id, op)
				if took := time.Since(begun); took > limit {
					t.Errorf("at %s: %s took %v, want at most %v", m.name, name, took, limit)
				}
				return r
			}
			const soon = 2 * time.Second
			within(soon, "opening a session",
				tiers.Op{Kind: tiers.OpOpenSession, Timeout: time.Minute})
			r := within(soon, "taking a lock", create("/lock-", "", tiers.EphemeralSequential))
			within(soon, "releasing it",
				tiers.Op{Kind: tiers.OpDelete, Path: r.Results[0].Path, Version: tiers.AnyVersion})
			within(2*soon, "a small write", create("/small"+m.name, "", tiers.Persistent))
			within(soon, "closing the session", tiers.Op{Kind: tiers.OpCloseSession})
		}
		for i, m := range c.members {
			id, _ := tiers.NewSessionID(1, 1, uint32(i+1))
			work.Go(func() { runSession(m, id) })
		}
		work.Wait()
		if got := stop(); got < logSpeed/2 {
			t.Errorf("bulk throughput = %d bytes/s, want at least half of %d", got, logSpeed)
		}
	})
}

// Under overload, sessionless writes that would wait too long are rejected with a retry delay, so
// every write gets a timely response.
func TestSessionlessWritesAreThrottledUnderOverload(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
		c := slowCluster(t, logSpeed)
		m := c.others(c.leader(""))[0]
		m.do(t, 0, create("/x", "", tiers.Persistent))
		const many = 400 // these take the log three seconds
		write := tiers.Txn{Ops: []tiers.Op{set("/x", strings.Repeat("x", bulkSize))}}
		flood := func(do func()) {
			var work sync.WaitGroup
			for range many {
				work.Go(do)
			}
			work.Wait()
		}
		// tiers.Do retries until it succeeds. Meanwhile the member measures the log's throughput.
		flood(func() { m.do(t, 0, write.Ops...) })

		before := m.tier.Status().Waiting.Refused
		var succeeded, refused atomic.Int32
		write.Waits = true
		flood(func() {
			begun := time.Now()
			_, err := m.tier.Submit(t.Context(), write).Wait(t.Context())
			var limited *tiers.LimitedError
			switch took := time.Since(begun); {
			case took > 2*time.Second:
				t.Errorf("response took %v, want at most 2s", took)
			case err == nil:
				succeeded.Add(1)
			case errors.As(err, &limited) && errors.Is(err, tiers.ErrUnavailable) &&
				limited.After > 0 && limited.After <= tiers.MaxThrottleDelay:
				refused.Add(1)
			default:
				t.Errorf("write = %v, want success or a LimitedError with a retry delay", err)
			}
		})
		if a, r := succeeded.Load(), refused.Load(); a < many/10 || r < many/10 {
			t.Errorf("%d writes succeeded and %d were rejected, want at least %d each",
				a, r, many/10)
		}
		if n := m.tier.Status().Waiting; n.Writes != 0 ||
			n.Refused-before != int64(refused.Load()) {
			t.Errorf("Waiting = %+v, want no writes and %d refused",
				n, before+int64(refused.Load()))
		}
	})
}

// A write that is canceled in the backlog is never applied, and its error reports that. The
// session's earlier and later writes are applied.
func TestWriteCanceledInBacklogIsNotApplied(t *testing.T) {
	t.Parallel()
	faketime.Test(t, func(t *testing.T) {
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
			t.Errorf("canceled write = %v, want a LimitedError with DeadlineExceeded and a known outcome",
				err)
		}
		if r, err := submit(set("/x", "last")).Wait(t.Context()); err != nil ||
			r.Results[0].Stat.Version != 21 {
			t.Errorf("next write = %+v, %v; want version 21", r.Results, err)
		}
		stop()
		_, err = m.tier.Read(t.Context(), tiers.Query{Path: "/never"})
		if !errors.Is(err, tiers.ErrNoNode) {
			t.Errorf("Read(/never) = %v, want ErrNoNode", err)
		}
	})
}

func TestUrgentClassifiesTransactions(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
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
			name string
			ops  []tiers.Op
			want bool
		}{
			{"closing a session", []tiers.Op{{Kind: tiers.OpCloseSession}}, true},
			{"taking a lock", []tiers.Op{create("/lock-", "", tiers.EphemeralSequential)}, true},
			{"releasing a lock", []tiers.Op{check, remove("/held")}, true},
			{"an operator's limit", []tiers.Op{set(tiers.OwnPath+"/limits", "{}")}, true},
			{"creating the control root", []tiers.Op{create(tiers.OwnPath, "", tiers.Persistent)},
				true},
			{"only a check", []tiers.Op{check}, false},
			{"a value", []tiers.Op{set("/kept", "x")}, false},
			{"a value beside a lock", []tiers.Op{remove("/held"), set("/kept", "x")}, false},
			{"deleting a missing znode", []tiers.Op{remove("/gone")}, false},
			{"a chunk of a large value", []tiers.Op{
				create(tiers.PiecesPath+"/1", "x", tiers.Persistent)}, false},
			{"much data", []tiers.Op{set("/held", strings.Repeat("x", urgentBytes+1))}, false},
		} {
			if got := urgent(m.tier.tree, &tiers.Txn{Session: id, Ops: x.ops}); got != x.want {
				t.Errorf("urgent(%s) = %v, want %v", x.name, got, x.want)
			}
		}
	})
}
