//go:build foreign

package faults

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/strata-coord/strata/internal/jute"
	"github.com/strata-coord/strata/internal/testkit/process"
	"github.com/strata-coord/strata/internal/testkit/zkclient"
)

var (
	electionTrials = flag.Int("elections.trials", 3,
		"number of trials per signal in TestWritesResumeAfterLeaderFailure")
	electionLoad = flag.Duration("elections.load", 5*time.Second,
		"duration of the load phase of TestWritesResumeAfterLeaderFailure")
	electionStrict = flag.Bool("elections.strict", false,
		"fail if TestWritesResumeAfterLeaderFailure exceeds the documented failover times; requires an idle machine")
)

// TestWritesResumeAfterLeaderFailure measures how long writes stall when the leader exits or hangs,
// with the default settings of "strata serve". It also counts unnecessary elections under full
// load.
func TestWritesResumeAfterLeaderFailure(t *testing.T) {
	c := newCluster(t, 3, nil, "--tick", "2s")
	if r := c.members[0].sendOnce(t, jute.NodeOp{Op: jute.OpCreate, Path: "/gap", ACL: open}); !r.OK() {
		t.Fatalf("create /gap: %v", &r)
	}
	for _, x := range []struct {
		name          string
		inject        func(*member) error
		revert        func(*member) error
		median, worst time.Duration // documented limits
	}{
		{"SIGKILL", killMember, (*member).Start, 200 * time.Millisecond, 350 * time.Millisecond},
		{"SIGTERM", terminateMember, (*member).Start, 100 * time.Millisecond, 100 * time.Millisecond},
		{"SIGSTOP", pauseMember, resumeMember, 600 * time.Millisecond, time.Second},
	} {
		t.Run(x.name, func(t *testing.T) {
			var gaps []time.Duration
			for range *electionTrials {
				gap := c.measureWriteStall(t, x.inject, x.revert)
				gaps = append(gaps, gap)
				if gap > x.worst {
					for _, m := range c.members {
						t.Logf("writes stalled for %v; log of %s:\n%s", gap, m.Name,
							process.Tail(m.Log(), 15))
					}
				}
			}
			slices.Sort(gaps)
			median, worst := gaps[len(gaps)/2], gaps[len(gaps)-1]
			t.Logf("%s of the leader: write stall at the followers: median %v, worst %v, all %v; %s",
				x.name, median, worst, gaps, loadAverage())
			if *electionStrict && (median > x.median || worst > x.worst) {
				t.Errorf("median stall = %v, worst = %v; want at most %v and %v", median, worst,
					x.median, x.worst)
			}
		})
	}
	t.Run("load", func(t *testing.T) { fullLoad(t, c) })
}

func killMember(m *member) error      { return m.stop(syscall.SIGKILL) }
func terminateMember(m *member) error { return m.stop(syscall.SIGTERM) }

func pauseMember(m *member) error {
	m.signal(syscall.SIGSTOP)
	return nil
}

func resumeMember(m *member) error {
	m.signal(syscall.SIGCONT)
	return nil
}

// loadAverage describes the machine's load, to put measurements in context.
func loadAverage() string {
	b, err := os.ReadFile("/proc/loadavg")
	if err != nil {
		return err.Error()
	}
	return "load average " + strings.Join(strings.Fields(string(b))[:3], " ")
}

// sendOnce sends one request on a new connection.
func (m *member) sendOnce(t *testing.T, op jute.NodeOp) (r zkclient.Reply) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	conn, err := m.connect(ctx, zkclient.Session{Timeout: sessionTimeout})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	return conn.Do(ctx, op)
}

// measureWriteStall applies a fault to the leader while a client writes at each follower. It
// returns the longest interval between two acknowledged writes of one client, after reverting the
// fault.
func (c *cluster) measureWriteStall(t *testing.T, inject, revert func(*member) error) time.Duration {
	t.Helper()
	c.ready()
	leader := c.leader()
	ctx, stop := context.WithCancel(t.Context())
	var (
		work    sync.WaitGroup
		longest = make([]time.Duration, len(c.members))
		acks    = make([]atomic.Int64, len(c.members))
	)
	defer work.Wait()
	defer stop()
	for _, m := range c.without(leader) {
		conn, err := m.connect(ctx, zkclient.Session{Timeout: 20 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		work.Go(func() {
			defer conn.Close()
			last := time.Now()
			for n := 0; ctx.Err() == nil; n++ {
				// Wait for the last write even after cancellation.
				r := conn.Do(context.WithoutCancel(ctx),
					jute.NodeOp{Op: jute.OpSetData, Path: "/gap",
						Data: fmt.Appendf(nil, "%s.%d", m.Name, n), Version: -1})
				if conn.Lost() != nil {
					t.Errorf("lost the connection to %s, which is still running: %v", m.Name, &r)
					return
				}
				if r.OK() {
					now := time.Now()
					longest[m.i], last = max(longest[m.i], now.Sub(last)), now
					acks[m.i].Add(1)
				}
			}
		})
	}
	awaitWrites := func(n int64) {
		for _, m := range c.without(leader) {
			want := acks[m.i].Load() + n
			until(t, "writes at "+m.Name, func() error {
				if have := acks[m.i].Load(); have < want {
					return fmt.Errorf("%d more writes are needed", want-have)
				}
				return nil
			})
		}
	}
	awaitWrites(50)
	if err := inject(leader); err != nil {
		t.Fatal(err)
	}
	awaitWrites(50)
	stop()
	work.Wait()
	if err := revert(leader); err != nil {
		t.Fatal(err)
	}
	return slices.Max(longest).Round(100 * time.Microsecond)
}

// fullLoad saturates the cluster with writes and counts elections.
func fullLoad(t *testing.T, c *cluster) {
	const conns, window = 4, 64 // connections per member, and writes in flight on each
	c.ready()
	leader := c.leader()
	before, err := leader.Status()
	if err != nil {
		t.Fatal(err)
	}
	// The handshakes compete with the load, so they may take longer than the load phase.
	dialCtx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	ctx, stop := context.WithTimeout(t.Context(), *electionLoad)
	defer stop()
	var (
		work       sync.WaitGroup
		done, lost atomic.Int64
	)
	for _, m := range c.members {
		for range conns {
			conn, err := m.connect(dialCtx, zkclient.Session{Timeout: 20 * time.Second})
			if err != nil {
				t.Fatal(err)
			}
			work.Go(func() {
				defer conn.Close()
				op := jute.NodeOp{Op: jute.OpSetData, Path: "/gap", Data: make([]byte, 100),
					Version: -1}
				free := make(chan struct{}, window)
				for ctx.Err() == nil {
					free <- struct{}{}
					conn.Send(op.Op, op.Append(nil), func(r zkclient.Reply) {
						if r.OK() {
							done.Add(1)
						} else {
							lost.Add(1)
						}
						<-free
					})
				}
				for range window { // wait for the writes in flight
					free <- struct{}{}
				}
			})
		}
	}
	work.Wait()
	c.ready()
	after, err := c.leader().Status()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("full load for %v: %d writes acknowledged (%.0f/s), %d failed; %d elections; %s",
		*electionLoad, done.Load(), float64(done.Load())/electionLoad.Seconds(), lost.Load(),
		after.Term-before.Term, loadAverage())
	if *electionStrict && after.Term != before.Term {
		t.Errorf("leader changed from %s in term %d to %s in term %d, want no election",
			before.Leader, before.Term, after.Leader, after.Term)
	}
}
