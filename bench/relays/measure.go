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

// valueSize is that of the value, in bytes.
const valueSize = 1000

// run measures relays of a member, which it starts.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	one, err := member.Start(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, one.Close()) }()
	m := &measured{p: p, member: one}
	defer m.close()
	if err := m.open(ctx); err != nil {
		return err
	}
	return m.fanOut(ctx, &scenario.Table{W: w})
}

type measured struct {
	p      plan
	member *member.Member
	writer *agent.Agent
	relays []*agent.Agent
	agents []*agent.Agent
}

func (m *measured) close() {
	for _, group := range [][]*agent.Agent{m.agents, m.relays, {m.writer}} {
		var work sync.WaitGroup
		for _, a := range group {
			work.Go(func() {
				if a != nil {
					_ = a.Close()
				}
			})
		}
		work.Wait()
	}
}

// open connects the relays to the member, and the agents to the relays.
func (m *measured) open(ctx context.Context) (err error) {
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

// follower gets the time at which an agent hears of a change.
type follower chan time.Time

func (f follower) Notify(tiers.Event) { f <- time.Now() }

// fanOut measures when the agents have a new value, and what the member sends for that. The event
// brings it.
func (m *measured) fanOut(ctx context.Context, t *scenario.Table) error {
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
	heard := make(follower, len(m.agents))
	for _, a := range m.agents {
		if err := a.Tier().AddWatch(path, tiers.ScopePersistent, heard); err != nil {
			return err
		}
	}
	before, err := m.member.Sent()
	if err != nil {
		return err
	}
	var each, last []time.Duration // from the answer to the write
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
			case at := <-heard:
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
	t.Line(what+", median", at(each, 50), 0, "ms")
	t.Line("  slowest agent, median", at(last, 50), 20, "ms")
	t.Line("  slowest agent, p99", at(last, 99), 100, "ms")
	t.Line("  member traffic per change, relative to the value size",
		float64(after-before)/float64(m.p.changes)/valueSize, 35, "copies")
	return t.Err
}

// at is a percentile in milliseconds.
func at(ds []time.Duration, percent int) float64 {
	slices.Sort(ds)
	return float64(ds[(len(ds)-1)*percent/100].Microseconds()) / 1000
}
