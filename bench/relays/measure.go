package relays

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/member"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/tiers"
)

// valueSize is the size of the watched value in bytes.
const valueSize = 1000

// run starts a member and measures delivery through its relays.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	server, err := member.Start(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Close()) }()
	m := &benchmark{p: p, member: server}
	defer m.close()
	if err := m.open(ctx); err != nil {
		return err
	}
	return m.fanOut(ctx, &scenario.Table{W: w})
}

type benchmark struct {
	p      plan
	member *member.Member
	writer *agent.Agent
	relays []*agent.Agent
	agents []*agent.Agent
}

func (m *benchmark) close() {
	for _, group := range [][]*agent.Agent{m.agents, m.relays, {m.writer}} {
		var wg sync.WaitGroup
		for _, a := range group {
			wg.Go(func() {
				if a != nil {
					_ = a.Close()
				}
			})
		}
		wg.Wait()
	}
}

// open connects the relays to the member, and the agents to the relays.
func (m *benchmark) open(ctx context.Context) (err error) {
	if m.writer, err = agent.Open(ctx, agent.Config{Members: []string{m.member.Addr}}); err != nil {
		return err
	}
	for range m.p.relays {
		r, err := agent.Open(ctx, agent.Config{Members: []string{m.member.Addr}, Listen: "127.0.0.1:0"})
		if err != nil {
			return err
		}
		m.relays = append(m.relays, r)
	}
	for i := range m.p.agents {
		at := m.relays[i%len(m.relays)].Addr().String()
		a, err := agent.Open(ctx, agent.Config{Members: []string{at}})
		if err != nil {
			return err
		}
		m.agents = append(m.agents, a)
	}
	return nil
}

// eventTimes is a watcher that sends the arrival time of each event on a channel.
type eventTimes chan time.Time

func (f eventTimes) Notify(tiers.Event) { f <- time.Now() }

// fanOut measures the time until the agents receive a new value, and the member's traffic per
// change.
func (m *benchmark) fanOut(ctx context.Context, t *scenario.Table) error {
	const path = "/config/value"
	write := func(op tiers.Op) error {
		_, err := tiers.Do(ctx, m.writer.Tier(), tiers.Txn{Ops: []tiers.Op{op}})
		return err
	}
	for _, path := range []string{"/config", path} {
		if err := write(tiers.Op{Kind: tiers.OpCreate, Path: path,
			ACL: tiers.OpenACL}); err != nil {
			return err
		}
	}
	events := make(eventTimes, len(m.agents))
	for _, a := range m.agents {
		if err := a.Tier().AddWatch(path, tiers.ScopePersistent, events); err != nil {
			return err
		}
	}
	before, err := m.member.Sent()
	if err != nil {
		return err
	}
	var each, last []time.Duration // measured from the write's acknowledgement
	for range m.p.changes {
		err := write(tiers.Op{
			Kind: tiers.OpSetData, Path: path, Version: tiers.AnyVersion,
			Data: make([]byte, valueSize),
		})
		if err != nil {
			return err
		}
		acknowledged, latest := time.Now(), time.Duration(0)
		for range m.agents {
			select {
			case at := <-events:
				took := max(at.Sub(acknowledged), 0)
				each, latest = append(each, took), max(latest, took)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		last = append(last, latest)
	}
	after, err := m.member.Sent()
	if err != nil {
		return err
	}
	what := fmt.Sprintf("time to deliver 1 kB to %d agents via %d relays", m.p.agents, m.p.relays)
	t.Line(what+", median", percentile(each, 50), 0, "ms")
	t.Line("  slowest agent, median", percentile(last, 50), 20, "ms")
	t.Line("  slowest agent, p99", percentile(last, 99), 100, "ms")
	t.Line("  member traffic per change, relative to the value size",
		float64(after-before)/float64(m.p.changes)/valueSize, 35, "copies")
	return t.Err
}

// percentile returns a percentile of ds in milliseconds.
func percentile(ds []time.Duration, percent int) float64 {
	slices.Sort(ds)
	return float64(ds[(len(ds)-1)*percent/100].Microseconds()) / 1000
}
