package config

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/coord/data"
	"github.com/strata-coord/strata/coord/data/large"
	"github.com/strata-coord/strata/tiers"
)

// run measures a cluster that it starts by running program.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	m := &measured{plan: p, table: &scenario.Table{W: w}}
	defer func() { err = errors.Join(err, m.close()) }()
	if err := m.begin(ctx); err != nil {
		return err
	}
	if p.values > 0 {
		return m.aims(ctx)
	}
	for _, kind := range []struct {
		name  string
		value []byte
	}{{"text", text(p.size)}, {"random", random(p.size, 0)}} {
		if err := m.value(ctx, kind.name, kind.value); err != nil {
			return err
		}
	}
	return m.table.Err
}

// begin starts all that takes part.
func (m *measured) begin(ctx context.Context) (err error) {
	if m.dir, err = os.MkdirTemp("", "strata-config-"); err != nil {
		return err
	}
	join := ""
	for _, name := range []string{"one", "two", "three"} {
		x, err := start(ctx, role{name: name, dir: filepath.Join(m.dir, name),
			join: join})
		if err != nil {
			return err
		}
		m.members = append(m.members, x)
		join = strings.Trim(join+","+x.addr, ",")
	}
	if m.smalls, err = start(ctx, role{name: "writer", join: join}); err != nil {
		return err
	}
	if m.aside {
		if err := yield(); err != nil {
			return err
		}
	}
	if err := m.open(ctx, join); err != nil {
		return err
	}
	m.follower = role{
		name: "agent", dir: filepath.Join(m.dir, "agent"), join: m.relays[0].Addr().String(),
	}
	m.program, err = start(ctx, m.follower)
	return err
}

type measured struct {
	plan

	table   *scenario.Table
	dir     string // of all that have one; empty: there is none yet
	members []*process
	program *process // an agent that follows the value
	// follower is what it is started as
	follower role
	smalls   *process // writes small values all the time
	writer   *agent.Agent
	relays   []*agent.Agent
	agents   []*agent.Agent
}

func (m *measured) close() (err error) {
	for _, a := range slices.Concat(m.agents, m.relays, []*agent.Agent{m.writer}) {
		if a != nil {
			_ = a.Close()
		}
	}
	for _, x := range []*process{m.program, m.smalls} {
		if x != nil {
			err = errors.Join(err, x.Close())
		}
	}
	var work sync.WaitGroup
	for _, x := range m.members {
		work.Go(func() { _ = x.Close() })
	}
	work.Wait()
	return errors.Join(err, os.RemoveAll(m.dir))
}

// open connects the relays to the members, and the agents to the relays.
func (m *measured) open(ctx context.Context, members string) (err error) {
	at := strings.Split(members, ",")
	if m.writer, err = agent.Open(ctx, agent.Config{Members: at}); err != nil {
		return err
	}
	for range m.plan.relays {
		r, err := agent.Open(ctx, agent.Config{Members: at, Listen: "127.0.0.1:0"})
		if err != nil {
			return err
		}
		m.relays = append(m.relays, r)
	}
	for i := range m.plan.agents {
		a, err := agent.Open(ctx, agent.Config{
			Members: []string{m.relays[i%len(m.relays)].Addr().String()},
		})
		if err != nil {
			return err
		}
		m.agents = append(m.agents, a)
	}
	_, err = data.Put(ctx, m.writer, path, []byte("small"))
	return err
}

// text is JSON as programs have it: much of it repeats.
func text(size int) []byte {
	r := rand.New(rand.NewPCG(1, 1))
	var b []byte
	for i := 0; len(b) < size; i++ {
		line, _ := json.Marshal(map[string]any{ // which never fails
			"id": i, "host": fmt.Sprintf("host-%d.example.com", r.IntN(5000)), "weight": r.IntN(100),
			"enabled": r.IntN(2) == 0, "token": strconv.FormatUint(r.Uint64(), 36),
		})
		b = append(append(b, line...), '\n')
	}
	return b[:size]
}

func random(size, seed int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(b)
	return b
}

// delivery is what it takes to write a value, and to have all agents fetch it.
type delivery struct {
	written, everywhere time.Duration // since the beginning
	// sentWriting and sentReading are what the leader has sent, in values: to have it written by
	// the other members, and then while agents fetched it.
	sentWriting, sentReading float64
	// alone, writing and reading are what 99 of 100 small writes take at most, in milliseconds.
	alone, writing, reading float64
	leader                  state // in the end
}

// deliver writes a value, and has all agents fetch it, while others write small ones.
func (m *measured) deliver(ctx context.Context, value []byte) (d delivery, err error) {
	if d.alone, err = m.small(func() error { return m.rest(ctx) }); err != nil {
		return d, err
	}
	before, err := m.leader()
	if err != nil {
		return d, err
	}
	begun := time.Now()
	if d.writing, err = m.small(func() error {
		_, err := data.Put(ctx, m.writer, path, value)
		d.written = time.Since(begun)
		return err
	}); err != nil {
		return d, err
	}
	between, err := m.leader()
	if err != nil {
		return d, err
	}
	if d.reading, err = m.small(func() error { return m.fetch(ctx, value) }); err != nil {
		return d, err
	}
	d.everywhere = time.Since(begun)
	d.leader, err = m.leader()
	d.sentWriting = float64(between.sent-before.sent) / float64(len(value))
	d.sentReading = float64(d.leader.sent-between.sent) / float64(len(value))
	return d, err
}

// value writes a value, and a change of it, while others write small ones.
func (m *measured) value(ctx context.Context, kind string, value []byte) error {
	d, err := m.deliver(ctx, value)
	if err != nil {
		return err
	}
	size := float64(len(value))
	t := m.table
	t.Line(fmt.Sprintf("time to deliver %d MiB (%s) to %d agents via %d relays", len(value)>>20, kind,
		len(m.agents), len(m.relays)), d.everywhere.Seconds(), 0, "s")
	t.Line("  write latency", d.written.Seconds(), 0, "s")
	t.Line("  leader traffic to followers", d.sentWriting, 0, "copies")
	t.Line("  leader traffic while agents fetch the value", d.sentReading, 2, "copies")
	t.Line("  p99 of other writes, baseline", d.alone, 0, "ms")
	t.Line("  p99 of other writes, during the write", d.writing, 2*d.alone, "ms")
	t.Line("  p99 of other writes, while agents fetch the value", d.reading, 2*d.alone, "ms")
	t.Line("  peak leader memory", float64(d.leader.most>>20), 0, "MiB")
	program, err := m.program.state()
	if err != nil {
		return err
	}
	t.Line("  peak memory of an agent that holds the value", float64(program.most>>20), 0, "MiB")

	changed := slices.Clone(value)
	at := len(value) / 3
	copy(changed[at:], random(len(value)/100, 1))
	if _, err := data.Put(ctx, m.writer, path, changed); err != nil {
		return err
	}
	last, err := m.leader()
	if err != nil {
		return err
	}
	t.Line("  leader traffic for a 1% change", 100*float64(last.sent-d.leader.sent)/size, 0,
		"%")
	received, err := m.restart(ctx, len(value))
	if err != nil {
		return err
	}
	t.Line("  traffic to a restarted agent with a disk cache", 100*float64(received)/size, 0,
		"%")
	return t.Err
}

// rest waits while small writes alone are made.
func (m *measured) rest(ctx context.Context) error {
	select {
	case <-time.After(time.Duration(m.rounds) * time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leader tells the state of the member that leads.
func (m *measured) leader() (s state, err error) {
	for i, name := range []string{"one", "two", "three"} {
		if s, err = m.members[i].state(); err != nil || s.more == name {
			return s, err
		}
	}
	return s, errors.New("the cluster has no leader")
}

// fetch has all agents read the value, and the program follow it.
func (m *measured) fetch(ctx context.Context, value []byte) error {
	errs := make([]error, len(m.agents))
	var work sync.WaitGroup
	for i, a := range m.agents {
		work.Go(func() {
			v, err := a.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
			if err == nil {
				err = large.Copy(ctx, a.Tier(), path, v.Data, io.Discard, nil, 0)
			}
			errs[i] = err
		})
	}
	work.Wait()
	for errors.Join(errs...) == nil {
		s, err := m.program.state()
		if err != nil || s.more == strconv.Itoa(len(value)) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.Join(errs...)
}

// small tells how long 99 of 100 small writes take while f runs, in milliseconds.
func (m *measured) small(f func() error) (ms float64, err error) {
	if _, err := m.small99(); err != nil { // those before do not count
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	return m.small99()
}

func (m *measured) small99() (ms float64, err error) {
	s, err := m.smalls.state()
	if err != nil {
		return 0, err
	}
	us, err := strconv.ParseFloat(s.more, 64)
	return us / 1000, err
}

// restart starts the agent again that has the value, and tells how much it is sent until it has it.
func (m *measured) restart(ctx context.Context, size int) (received uint64, err error) {
	if err := m.program.Close(); err != nil {
		return 0, err
	}
	if m.program, err = start(ctx, m.follower); err != nil {
		return 0, err
	}
	for {
		s, err := m.program.state()
		if err != nil || s.more == strconv.Itoa(size) {
			return s.received, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
