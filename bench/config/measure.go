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
	"github.com/strata-coord/strata/internal/recipe/large"
	"github.com/strata-coord/strata/tiers"
)

// run starts a cluster and measures the delivery of large values.
func run(ctx context.Context, p plan, w io.Writer) (err error) {
	m := &benchmark{plan: p, table: &scenario.Table{W: w}}
	defer func() { err = errors.Join(err, m.close()) }()
	if err := m.setUp(ctx); err != nil {
		return err
	}
	if p.values > 0 {
		return m.measureTargets(ctx)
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

// setUp starts the members, relays, agents and helper processes.
func (m *benchmark) setUp(ctx context.Context) (err error) {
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
	if m.smallWriter, err = start(ctx, role{name: "writer", join: join}); err != nil {
		return err
	}
	if m.nice {
		if err := lowerPriority(); err != nil {
			return err
		}
	}
	if err := m.open(ctx, join); err != nil {
		return err
	}
	m.subscriberRole = role{
		name: "agent", dir: filepath.Join(m.dir, "agent"), join: m.relays[0].Addr().String(),
	}
	m.subscriber, err = start(ctx, m.subscriberRole)
	return err
}

type benchmark struct {
	plan

	table      *scenario.Table
	dir        string // the parent of all data directories; empty before setUp
	members    []*process
	subscriber *process // an agent process that subscribes to the value
	// subscriberRole is the role with which subscriber is started.
	subscriberRole role
	smallWriter    *process // writes small values continuously
	writer         *agent.Agent
	relays         []*agent.Agent
	agents         []*agent.Agent
}

func (m *benchmark) close() (err error) {
	for _, a := range slices.Concat(m.agents, m.relays, []*agent.Agent{m.writer}) {
		if a != nil {
			_ = a.Close()
		}
	}
	for _, x := range []*process{m.subscriber, m.smallWriter} {
		if x != nil {
			err = errors.Join(err, x.Close())
		}
	}
	var wg sync.WaitGroup
	for _, x := range m.members {
		wg.Go(func() { _ = x.Close() })
	}
	wg.Wait()
	return errors.Join(err, os.RemoveAll(m.dir))
}

// open connects the relays to the members, and the agents to the relays.
func (m *benchmark) open(ctx context.Context, members string) (err error) {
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

// text returns repetitive JSON, which compresses like typical configuration.
func text(size int) []byte {
	r := rand.New(rand.NewPCG(1, 1))
	var b []byte
	for i := 0; len(b) < size; i++ {
		line, _ := json.Marshal(map[string]any{ // cannot fail for these types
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

// delivery holds the results of writing one value and fetching it from all agents.
type delivery struct {
	written, delivered time.Duration // measured from the start of the write
	// sentWriting and sentReading are the leader's traffic during the write and during the fetch,
	// in multiples of the value size.
	sentWriting, sentReading float64
	// baseline, writing and reading are the p99 latencies of small writes in milliseconds.
	baseline, writing, reading float64
	leader                     state // after the delivery
}

// deliver writes a value and fetches it from all agents, during concurrent small writes.
func (m *benchmark) deliver(ctx context.Context, value []byte) (d delivery, err error) {
	if d.baseline, err = m.smallWriteP99(func() error { return m.rest(ctx) }); err != nil {
		return d, err
	}
	before, err := m.leader()
	if err != nil {
		return d, err
	}
	began := time.Now()
	if d.writing, err = m.smallWriteP99(func() error {
		_, err := data.Put(ctx, m.writer, path, value)
		d.written = time.Since(began)
		return err
	}); err != nil {
		return d, err
	}
	between, err := m.leader()
	if err != nil {
		return d, err
	}
	if d.reading, err = m.smallWriteP99(func() error { return m.fetch(ctx, value) }); err != nil {
		return d, err
	}
	d.delivered = time.Since(began)
	d.leader, err = m.leader()
	d.sentWriting = float64(between.sent-before.sent) / float64(len(value))
	d.sentReading = float64(d.leader.sent-between.sent) / float64(len(value))
	return d, err
}

// value measures the delivery of a value, and then of a 1% change to it.
func (m *benchmark) value(ctx context.Context, kind string, value []byte) error {
	d, err := m.deliver(ctx, value)
	if err != nil {
		return err
	}
	size := float64(len(value))
	t := m.table
	t.Line(fmt.Sprintf("time to deliver %d MiB (%s) to %d agents via %d relays", len(value)>>20, kind,
		len(m.agents), len(m.relays)), d.delivered.Seconds(), 0, "s")
	t.Line("  write latency", d.written.Seconds(), 0, "s")
	t.Line("  leader traffic to followers", d.sentWriting, 0, "copies")
	t.Line("  leader traffic while agents fetch the value", d.sentReading, 2, "copies")
	t.Line("  p99 of other writes, baseline", d.baseline, 0, "ms")
	t.Line("  p99 of other writes, during the write", d.writing, 2*d.baseline, "ms")
	t.Line("  p99 of other writes, while agents fetch the value", d.reading, 2*d.baseline, "ms")
	t.Line("  peak leader memory", float64(d.leader.peak>>20), 0, "MiB")
	subscriber, err := m.subscriber.state()
	if err != nil {
		return err
	}
	t.Line("  peak memory of an agent that holds the value", float64(subscriber.peak>>20), 0, "MiB")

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

// rest waits while only small writes run.
func (m *benchmark) rest(ctx context.Context) error {
	select {
	case <-time.After(time.Duration(m.rounds) * time.Second):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// leader returns the state of the leader's process.
func (m *benchmark) leader() (s state, err error) {
	for i, name := range []string{"one", "two", "three"} {
		if s, err = m.members[i].state(); err != nil || s.detail == name {
			return s, err
		}
	}
	return s, errors.New("the cluster has no leader")
}

// fetch reads the value from all agents, and waits until the subscriber has it.
func (m *benchmark) fetch(ctx context.Context, value []byte) error {
	errs := make([]error, len(m.agents))
	var wg sync.WaitGroup
	for i, a := range m.agents {
		wg.Go(func() {
			v, err := a.Tier().Read(ctx, tiers.Query{Path: path, Want: tiers.WantData, Fresh: true})
			if err == nil {
				err = large.Copy(ctx, a.Tier(), path, v.Data, io.Discard, nil, 0)
			}
			errs[i] = err
		})
	}
	wg.Wait()
	for errors.Join(errs...) == nil {
		s, err := m.subscriber.state()
		if err != nil || s.detail == strconv.Itoa(len(value)) {
			return err
		}
		time.Sleep(10 * time.Millisecond)
	}
	return errors.Join(errs...)
}

// smallWriteP99 returns the p99 latency of small writes while f runs, in milliseconds.
func (m *benchmark) smallWriteP99(f func() error) (ms float64, err error) {
	if _, err := m.takeP99(); err != nil { // discard earlier writes
		return 0, err
	}
	if err := f(); err != nil {
		return 0, err
	}
	return m.takeP99()
}

func (m *benchmark) takeP99() (ms float64, err error) {
	s, err := m.smallWriter.state()
	if err != nil {
		return 0, err
	}
	us, err := strconv.ParseFloat(s.detail, 64)
	return us / 1000, err
}

// restart restarts the subscriber, and returns the bytes that it receives until it has the value.
func (m *benchmark) restart(ctx context.Context, size int) (received uint64, err error) {
	if err := m.subscriber.Close(); err != nil {
		return 0, err
	}
	if m.subscriber, err = start(ctx, m.subscriberRole); err != nil {
		return 0, err
	}
	for {
		s, err := m.subscriber.state()
		if err != nil || s.detail == strconv.Itoa(size) {
			return s.received, err
		}
		time.Sleep(10 * time.Millisecond)
	}
}
