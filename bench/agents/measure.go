package agents

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/member"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/tiers"
)

// run starts a member and measures its agents.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	server, err := member.Start(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	t := &scenario.Table{W: w}
	m := &benchmark{t: t, p: p, member: server}
	defer m.close()
	for _, step := range []func(context.Context) error{m.open, m.idle, m.calls, m.fanOut} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return t.Err
}

type benchmark struct {
	t      *scenario.Table
	p      plan
	member *member.Member
	agents []*agent.Agent
}

func (m *benchmark) close() {
	var wg sync.WaitGroup
	for _, a := range m.agents {
		wg.Go(func() { _ = a.Close() })
	}
	wg.Wait()
}

func (m *benchmark) connect(ctx context.Context) (*agent.Agent, error) {
	a, err := agent.Open(ctx, agent.Config{Members: []string{m.member.Addr}})
	if err == nil {
		m.agents = append(m.agents, a)
	}
	return a, err
}

// open measures the time from agent.Open to the first response.
func (m *benchmark) open(ctx context.Context) error {
	var took []time.Duration
	for range 20 {
		start := time.Now()
		a, err := m.connect(ctx)
		if err != nil {
			return err
		}
		if _, err := a.Tier().Read(ctx, tiers.Query{Path: "/"}); err != nil {
			return err
		}
		took = append(took, time.Since(start))
	}
	m.t.Line("time from agent.Open to the first response, median", milliseconds(median(took)), 20, "ms")
	return nil
}

// idle measures the member's memory and CPU time per idle agent. Each agent has a session.
func (m *benchmark) idle(ctx context.Context) error {
	before := cluster.UsageOf([]int{m.member.PID()})
	first := len(m.agents)
	for len(m.agents) < m.p.agents+first {
		a, err := m.connect(ctx)
		if err != nil {
			return err
		}
		if _, err := a.Session(ctx); err != nil {
			return err
		}
	}
	start, busy := time.Now(), cluster.UsageOf([]int{m.member.PID()})
	select {
	case <-time.After(m.p.idleTime):
	case <-ctx.Done():
		return ctx.Err()
	}
	after, n := cluster.UsageOf([]int{m.member.PID()}), float64(m.p.agents)
	m.t.Line("member memory per idle agent with a session",
		float64(after.RSS-before.RSS)/n/1000, 15, "kB")
	m.t.Line("member CPU time per idle agent with a session",
		float64((after.CPU-busy.CPU).Microseconds())/n/time.Since(start).Seconds(), 20, "us/s")
	return nil
}

// calls measures the latency of sequential reads and writes from one agent.
func (m *benchmark) calls(ctx context.Context) error {
	t := m.agents[0].Tier()
	set := tiers.Op{Kind: tiers.OpCreate, Path: "/bench", ACL: tiers.OpenACL}
	if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{set}}); err != nil {
		return err
	}
	set = tiers.Op{Kind: tiers.OpSetData, Path: "/bench", Version: tiers.AnyVersion}
	var reads, writes []time.Duration
	for range m.p.calls {
		start := time.Now()
		if _, err := t.Read(ctx, tiers.Query{Path: "/bench", Want: tiers.WantData}); err != nil {
			return err
		}
		between := time.Now()
		if _, err := tiers.Do(ctx, t, tiers.Txn{Ops: []tiers.Op{set}}); err != nil {
			return err
		}
		reads, writes = append(reads, between.Sub(start)), append(writes, time.Since(between))
	}
	m.t.Line("uncached read latency, median", microseconds(median(reads)), 0, "us")
	m.t.Line("write latency, median", microseconds(median(writes)), 0, "us")
	return nil
}

// eventChan is a watcher that signals each event on a channel.
type eventChan chan struct{}

func (f eventChan) Notify(tiers.Event) { f <- struct{}{} }

// fanOut measures the time until the last agent receives an event with a new 1 kB value.
func (m *benchmark) fanOut(ctx context.Context) error {
	events := make(eventChan, len(m.agents))
	for _, a := range m.agents {
		if err := a.Tier().AddWatch("/bench", tiers.ScopePersistent, events); err != nil {
			return err
		}
	}
	set := tiers.Op{
		Kind: tiers.OpSetData, Path: "/bench", Version: tiers.AnyVersion, Data: make([]byte, 1000),
	}
	var took []time.Duration
	for range m.p.changes {
		start := time.Now()
		pending := m.agents[0].Tier().Submit(ctx, tiers.Txn{Ops: []tiers.Op{set}})
		for range m.agents {
			select {
			case <-events:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		took = append(took, time.Since(start))
		if _, err := pending.Wait(ctx); err != nil {
			return err
		}
	}
	m.t.Line(fmt.Sprintf("time to deliver 1 kB to all %d agents, median",
		len(m.agents)), milliseconds(median(took)), 0, "ms")
	return nil
}

func median(ds []time.Duration) time.Duration {
	slices.Sort(ds)
	return ds[len(ds)/2]
}

func milliseconds(d time.Duration) float64 { return float64(d.Microseconds()) / 1000 }
func microseconds(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }
