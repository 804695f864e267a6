package discovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"

	"github.com/strata-coord/strata/agent"
	"github.com/strata-coord/strata/bench/child"
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/tiers"
)

const (
	// dnsInstances is the number of instances of the queried service.
	dnsInstances = 10_000
	// dnsClients each send one packet per millisecond, alternating between DNS and the echo server.
	dnsClients = 4
	// packetSize exceeds the size of every response.
	packetSize = 4096
)

// echo writes its address, and then echoes UDP packets until ctx is canceled.
func echo(ctx context.Context, w io.Writer) error {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	if _, err := fmt.Fprintln(w, conn.LocalAddr()); err != nil {
		return err
	}
	for packet := make([]byte, packetSize); ; {
		n, from, err := conn.ReadFrom(packet)
		if err != nil {
			return nil
		}
		_, _ = conn.WriteTo(packet[:n], from) // the client detects a missing response
	}
}

// listener is a helper process with its listen address.
type listener struct {
	*child.Process
	addr string
}

// serve starts a process. addr extracts the listen address from its first line of output.
func serve(
	ctx context.Context, addr func(line string) string, program string, args ...string,
) (*listener, error) {
	p, err := child.Start(ctx, exec.Command(program, args...))
	if err != nil {
		return nil, err
	}
	line, err := p.ReadLine()
	if err != nil {
		return nil, err
	}
	if addr(line) == "" {
		p.Kill()
		return nil, fmt.Errorf("%s printed %q, want its listen address", program, line)
	}
	return &listener{p, addr(line)}, nil
}

// dns measures an agent's DNS latency at a moderate rate, and then its CPU time at full load.
// Interleaved UDP echoes show which delays the machine itself causes.
func (b *bench) dns(ctx context.Context, t *scenario.Table) (err error) {
	b.logf("DNS")
	dir, err := os.MkdirTemp(b.work, "discovery-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	members, err := cluster.Start(ctx, cluster.Strata(b.strata), 1, b.port,
		filepath.Join(dir, "servers"))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, members.Stop()) }()
	if err := register(ctx, members.Members()); err != nil {
		return err
	}
	server, err := serve(ctx, dnsAddr, b.strata, "agent", "--members",
		members.Members()[0], "--dns-listen", "127.0.0.1:0", "--zk-listen=", "--admin-listen=")
	if err != nil {
		return err
	}
	defer server.Kill()
	floor, err := serve(ctx, strings.TrimSpace, b.program("bench"), "discovery", "echo")
	if err != nil {
		return err
	}
	defer floor.Kill()
	query, err := new(dns.Msg).SetQuestion("api.services.strata.", dns.TypeA).Pack()
	if err != nil {
		return err
	}
	if err := awaitFullResponse(ctx, server.addr, query); err != nil {
		return err
	}
	if _, _, err := b.alternate(ctx, server.addr, floor.addr, query, b.queries/10); err != nil {
		return err
	}
	responses, echoes, err := b.alternate(ctx, server.addr, floor.addr, query, b.queries)
	if err != nil {
		return err
	}
	before := cluster.UsageOf([]int{server.PID()})
	if err := flood(server.addr, query, b.queries); err != nil {
		return err
	}
	cost := cluster.UsageOf([]int{server.PID()}).CPU - before.CPU
	what := fmt.Sprintf("DNS latency at %d queries/s with %d instances", dnsClients*500, dnsInstances)
	t.Line(what+", median", milliseconds(percentile(responses, 50)), 0, "ms")
	t.Line("  p99", milliseconds(percentile(responses, 99)), 1, "ms")
	undisturbed := betweenFastEchoes(responses, echoes)
	t.Line(fmt.Sprintf("  p99 of the %d%% of queries between two fast echoes",
		100*len(undisturbed)/len(responses)), milliseconds(percentile(undisturbed, 99)), 1, "ms")
	t.Line("  interleaved UDP echo, median", milliseconds(percentile(echoes, 50)), 0, "ms")
	t.Line("  p99", milliseconds(percentile(echoes, 99)), 0, "ms")
	t.Line("  DNS p99 relative to echo p99",
		float64(percentile(responses, 99))/float64(percentile(echoes, 99)), 0, "")
	t.Line("  agent CPU time per query at full load",
		float64(cost.Microseconds())/float64(b.queries), 50, "µs")
	return nil
}

// fastEcho is the maximum echo latency while the machine is not busy.
const fastEcho = 250 * time.Microsecond

// betweenFastEchoes returns the DNS latencies whose preceding and following echoes were fast. That
// excludes interference from other processes.
func betweenFastEchoes(responses, echoes []time.Duration) (selected []time.Duration) {
	for n := 1; n < len(responses); n++ {
		if max(echoes[n-1], echoes[n]) <= fastEcho {
			selected = append(selected, responses[n])
		}
	}
	return selected
}

// dnsAddr extracts the DNS address from an agent's ready line.
func dnsAddr(line string) string {
	for word := range strings.FieldsSeq(line) {
		if addr, ok := strings.CutPrefix(word, "dns="); ok {
			return addr
		}
	}
	return ""
}

// register creates the instances as plain znodes, as a ZooKeeper client would.
func register(ctx context.Context, members []string) error {
	a, err := agent.Open(ctx, agent.Config{Members: members})
	if err != nil {
		return err
	}
	defer a.Close()
	create := func(path string) *tiers.Pending {
		return a.Tier().Submit(ctx, tiers.Txn{Ops: []tiers.Op{{Kind: tiers.OpCreate, Path: path,
			ACL: tiers.OpenACL}}})
	}
	if _, err := create("/services/api").Wait(ctx); err != nil {
		return err
	}
	var all []*tiers.Pending
	for n := range dnsInstances {
		all = append(all, create(fmt.Sprintf("/services/api/127.1.%d.%d:80", n>>8, n&255)))
	}
	for _, p := range all {
		if _, err := p.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// awaitFullResponse waits until a response has the maximum number of addresses.
func awaitFullResponse(ctx context.Context, addr string, query []byte) error {
	conn, err := net.Dial("udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	packet, response := make([]byte, packetSize), new(dns.Msg)
	for len(response.Answer) < 16 {
		if !pause(ctx, 10*time.Millisecond) {
			return context.Cause(ctx)
		}
		n, err := roundTrip(conn, query, packet)
		if err != nil {
			return err
		}
		if err := response.Unpack(packet[:n]); err != nil {
			return err
		}
	}
	return nil
}

// roundTrip sends a query and returns the length of the response.
func roundTrip(conn net.Conn, query, response []byte) (int, error) {
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return 0, err
	}
	if _, err := conn.Write(query); err != nil {
		return 0, err
	}
	return conn.Read(response)
}

// alternate sends n queries to each of two servers in alternation, and returns their latencies.
func (b *bench) alternate(
	ctx context.Context, one, other string, query []byte, n int,
) (firstTimes, secondTimes []time.Duration, err error) {
	var mu sync.Mutex // guards the results
	err = runConcurrently(dnsClients, func() error {
		conns := make([]net.Conn, 2)
		for k, addr := range []string{one, other} {
			c, err := net.Dial("udp", addr)
			if err != nil {
				return err
			}
			defer c.Close()
			conns[k] = c
		}
		took, packet := make([][]time.Duration, 2), make([]byte, packetSize)
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for range n / dnsClients {
			for k, c := range conns {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
				began := time.Now()
				if _, err := roundTrip(c, query, packet); err != nil {
					return err
				}
				took[k] = append(took[k], time.Since(began))
			}
		}
		mu.Lock()
		defer mu.Unlock()
		firstTimes, secondTimes = append(firstTimes, took[0]...), append(secondTimes, took[1]...)
		return nil
	})
	return firstTimes, secondTimes, err
}

// flood sends n queries from four closed-loop clients.
func flood(addr string, query []byte, n int) error {
	return runConcurrently(4, func() error {
		conn, err := net.Dial("udp", addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		packet := make([]byte, packetSize)
		for range n / 4 {
			if _, err := roundTrip(conn, query, packet); err != nil {
				return err
			}
		}
		return nil
	})
}

// runConcurrently runs f in the given number of goroutines and joins their errors.
func runConcurrently(times int, f func() error) error {
	errs := make([]error, times)
	var work sync.WaitGroup
	for n := range errs {
		work.Go(func() { errs[n] = f() })
	}
	work.Wait()
	return errors.Join(errs...)
}
