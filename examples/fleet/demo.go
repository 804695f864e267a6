package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strata-coord/strata/coord"
	"github.com/strata-coord/strata/coord/ensemble"
)

type plan struct{ hosts, each, kills int }

// demo observes the fleet through an agent, and prints its progress.
type demo struct {
	plan  plan
	out   io.Writer
	begun time.Time
	hosts []*process
	node  *coord.Node

	ready   atomic.Int64 // number of ready instances
	longest atomic.Int64 // longest gap between acknowledged writes since the last report, in ns
}

func run(ctx context.Context, p plan, out io.Writer) (err error) {
	t := &demo{plan: p, out: out, begun: time.Now()}
	dir, err := os.MkdirTemp("", "strata-fleet-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	defer func() {
		for _, h := range t.hosts {
			h.kill()
		}
	}()
	t.logf("Starting %d identically configured instances on %d hosts. No voters are designated.",
		p.hosts*p.each, p.hosts)
	join, err := t.prepare(dir)
	if err != nil {
		return err
	}
	for _, h := range t.hosts {
		if err := h.start(ctx, t.countReady); err != nil {
			return err
		}
	}
	t.node, err = coord.Open(ctx, coord.Config{Role: coord.Agent, Join: join})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.node.Close()) }()
	if err := t.node.Ready(ctx); err != nil {
		return err
	}
	t.logf("The first instances have formed a cluster.")
	var writing sync.WaitGroup
	defer writing.Wait()
	writes, stop := context.WithCancel(ctx)
	defer stop()
	writing.Go(func() { t.write(writes) })
	if err := t.waitUntil(ctx, func() bool {
		return t.ready.Load() == int64(p.hosts*p.each) && len(t.voters()) == min(3, p.hosts)
	}); err != nil {
		return err
	}
	t.longest.Store(0)
	t.logf("All instances are ready. Three on different hosts are voters; the rest are agents:")
	t.draw()
	for range p.kills {
		if err := t.killVoter(ctx); err != nil {
			return err
		}
	}
	return t.restartHosts(ctx)
}

// killVoter kills the host of a voter, and waits until another instance is promoted in its place.
func (t *demo) killVoter(ctx context.Context) error {
	voters := t.voters()
	victim := t.hostOf(voters[0])
	if victim == nil {
		return fmt.Errorf("voter %s belongs to no known host", voters[0])
	}
	killed := time.Now()
	victim.kill()
	t.logf("Sent SIGKILL to %s, which ran %d instances, including a voter.",
		victim.Name, len(victim.Binds))
	if err := t.waitUntil(ctx, func() bool {
		now := t.voters()
		return len(now) == len(voters) && !slices.Contains(now, voters[0])
	}); err != nil {
		return err
	}
	now := t.voters()
	i := slices.IndexFunc(now, func(a string) bool { return !slices.Contains(voters, a) })
	t.logf(
		"After %.1fs, an instance on %s was promoted to voter. The longest write stall was %dms.",
		time.Since(killed).Seconds(), t.hostOf(now[i]).Name,
		time.Duration(t.longest.Swap(0)).Milliseconds())
	t.draw()
	return nil
}

// restartHosts restarts the killed hosts with their existing data.
func (t *demo) restartHosts(ctx context.Context) error {
	t.ready.Store(0)
	back := 0
	for _, h := range t.hosts {
		if !h.running() {
			back += len(h.Binds)
			if err := h.start(ctx, t.countReady); err != nil {
				return err
			}
		}
	}
	t.logf("Restarting the killed hosts with their existing data.")
	if err := t.waitUntil(ctx, func() bool { return t.ready.Load() == int64(back) }); err != nil {
		return err
	}
	v, stat, err := t.node.Get(ctx, counter)
	if err != nil {
		return err
	}
	t.logf("All %d instances are ready. The former voters rejoined as agents automatically.",
		t.plan.hosts*t.plan.each)
	t.draw()
	t.logf(
		"%s writes were acknowledged, and the counter's znode is at version %d.", v, stat.Version)
	return nil
}

const counter = "/fleet/writes"

// write stores an increasing counter until ctx is canceled, and records the longest gap between
// acknowledged writes.
func (t *demo) write(ctx context.Context) {
	last := time.Now()
	for n := 0; ctx.Err() == nil; n++ {
		if _, err := t.node.Put(ctx, counter, fmt.Append(nil, n)); err != nil {
			return
		}
		t.longest.Store(max(t.longest.Load(), int64(time.Since(last))))
		last = time.Now()
		select {
		case <-ctx.Done():
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// voters returns the addresses of the cluster's current voters.
func (t *demo) voters() (addrs []string) {
	members, err := ensemble.ParseList(t.node.Membership())
	if err != nil {
		return nil
	}
	for _, m := range members {
		if !m.Observer {
			addrs = append(addrs, m.Peers[0].Addr())
		}
	}
	return addrs
}

func (t *demo) hostOf(addr string) *process {
	for _, h := range t.hosts {
		if slices.Contains(h.Binds, addr) {
			return h
		}
	}
	return nil
}

func (t *demo) countReady(string) { t.ready.Add(1) }

func (t *demo) waitUntil(ctx context.Context, ok func() bool) error {
	for !ok() {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(50 * time.Millisecond):
		}
	}
	return nil
}

func (t *demo) logf(format string, args ...any) {
	fmt.Fprintf(t.out, "%5.1fs  %s\n", time.Since(t.begun).Seconds(), fmt.Sprintf(format, args...))
}

// draw prints one row per host and one dot per instance. Voters are drawn as large dots.
func (t *demo) draw() {
	voters := t.voters()
	fmt.Fprintln(t.out)
	for _, h := range t.hosts {
		row := make([]string, len(h.Binds))
		for i, addr := range h.Binds {
			switch {
			case slices.Contains(voters, addr):
				row[i] = "●"
			case h.running():
				row[i] = "·"
			default:
				row[i] = " "
			}
		}
		note := ""
		if !h.running() {
			note = "killed"
		}
		line := strings.TrimRight(strings.Join(row, "")+note, " ")
		fmt.Fprintf(t.out, "        %-7s %s\n", h.Name, line)
	}
	fmt.Fprintln(t.out)
}

// prepare assigns an address to each instance. It returns the seed addresses, which belong to the
// first instance on each of the first three hosts.
func (t *demo) prepare(dir string) (join []string, err error) {
	var taken []net.Listener
	defer func() {
		for _, l := range taken {
			l.Close()
		}
	}()
	for i := range t.plan.hosts {
		h := &process{Name: fmt.Sprintf("host %d", i+1), Dir: fmt.Sprintf("%s/%d", dir, i)}
		for range t.plan.each {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return nil, err
			}
			taken = append(taken, l)
			h.Binds = append(h.Binds, l.Addr().String())
		}
		t.hosts = append(t.hosts, h)
		if i < 3 {
			join = append(join, h.Binds[0])
		}
	}
	for _, h := range t.hosts {
		h.Join = join
	}
	return join, nil
}
