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
	"github.com/strata-coord/strata/bench/cluster"
	"github.com/strata-coord/strata/bench/scenario"
	"github.com/strata-coord/strata/tiers"

	"github.com/strata-coord/strata/bench/child"
)

const (
	// named is how many instances the service has that DNS is asked for.
	named = 10_000
	// askers ask once a millisecond, DNS and the echo in turn.
	askers = 4
	// packetSize is more than any answer has.
	packetSize = 4096
)

// echo sends UDP packets back as they are until ctx ends. It writes its address.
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
		_, _ = conn.WriteTo(packet[:n], from) // who asked would say so
	}
}

// serving is a process that has written where it listens.
type serving struct {
	*child.Process
	addr string
}

// serve starts a program. addr finds the address in the first line that it writes.
func serve(
	ctx context.Context, addr func(line string) string, program string, args ...string,
) (*serving, error) {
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
	return &serving{p, addr(line)}, nil
}

// dns asks an agent's DNS at a moderate rate, and a bare echo in turn with it, as the machine's own
// pauses count for both. Then it asks as fast as it can.
func (b *bench) dns(ctx context.Context, t *scenario.Table) (err error) {
	b.say("DNS")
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
	question, err := new(dns.Msg).SetQuestion("api.services.strata.", dns.TypeA).Pack()
	if err != nil {
		return err
	}
	if err := complete(ctx, server.addr, question); err != nil {
		return err
	}
	if _, _, err := b.turns(ctx, server.addr, floor.addr, question, b.questions/10); err != nil {
		return err
	}
	answers, echoes, err := b.turns(ctx, server.addr, floor.addr, question, b.questions)
	if err != nil {
		return err
	}
	before := cluster.UsageOf([]int{server.PID()})
	if err := flood(server.addr, question, b.questions); err != nil {
		return err
	}
	cost := cluster.UsageOf([]int{server.PID()}).CPU - before.CPU
	what := fmt.Sprintf("DNS latency at %d queries/s with %d instances", askers*500, named)
	t.Line(what+", median", milliseconds(at(answers, 50)), 0, "ms")
	t.Line("  p99", milliseconds(at(answers, 99)), 1, "ms")
	calm := between(answers, echoes)
	t.Line(fmt.Sprintf("  p99 of the %d%% of queries between two fast echoes",
		100*len(calm)/len(answers)), milliseconds(at(calm, 99)), 1, "ms")
	t.Line("  interleaved UDP echo, median", milliseconds(at(echoes, 50)), 0, "ms")
	t.Line("  p99", milliseconds(at(echoes, 99)), 0, "ms")
	t.Line("  DNS p99 relative to echo p99",
		float64(at(answers, 99))/float64(at(echoes, 99)), 0, "")
	t.Line("  agent CPU time per query at full load",
		float64(cost.Microseconds())/float64(b.questions), 50, "µs")
	return nil
}

// quickEcho is what an echo takes at most while the machine has time.
const quickEcho = 250 * time.Microsecond

// between returns the answers that came while the machine had time: the echoes before and after
// them were quick. So other programs that run here don't count.
func between(answers, echoes []time.Duration) (some []time.Duration) {
	for n := 1; n < len(answers); n++ {
		if max(echoes[n-1], echoes[n]) <= quickEcho {
			some = append(some, answers[n])
		}
	}
	return some
}

// dnsAddr finds the address of DNS in what an agent says when it is ready.
func dnsAddr(line string) string {
	for _, word := range strings.Fields(line) {
		if addr, ok := strings.CutPrefix(word, "dns="); ok {
			return addr
		}
	}
	return ""
}

// register makes the instances, as a client of ZooKeeper would.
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
	for n := range named {
		all = append(all, create(fmt.Sprintf("/services/api/127.1.%d.%d:80", n>>8, n&255)))
	}
	for _, p := range all {
		if _, err := p.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// complete waits until the answer has as many addresses as one can have.
func complete(ctx context.Context, addr string, question []byte) error {
	conn, err := net.Dial("udp", addr)
	if err != nil {
		return err
	}
	defer conn.Close()
	packet, answer := make([]byte, packetSize), new(dns.Msg)
	for len(answer.Answer) < 16 {
		if !pause(ctx, 10*time.Millisecond) {
			return context.Cause(ctx)
		}
		n, err := ask(conn, question, packet)
		if err != nil {
			return err
		}
		if err := answer.Unpack(packet[:n]); err != nil {
			return err
		}
	}
	return nil
}

// ask returns the length of the answer.
func ask(conn net.Conn, question, answer []byte) (int, error) {
	if err := conn.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		return 0, err
	}
	if _, err := conn.Write(question); err != nil {
		return 0, err
	}
	return conn.Read(answer)
}

// turns asks both servers so often, in turn, and returns how long each answer took.
func (b *bench) turns(
	ctx context.Context, one, other string, question []byte, n int,
) (ones, others []time.Duration, err error) {
	var mu sync.Mutex // of what is returned
	err = atOnce(askers, func() error {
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
		for range n / askers {
			for k, c := range conns {
				select {
				case <-tick.C:
				case <-ctx.Done():
					return context.Cause(ctx)
				}
				began := time.Now()
				if _, err := ask(c, question, packet); err != nil {
					return err
				}
				took[k] = append(took[k], time.Since(began))
			}
		}
		mu.Lock()
		defer mu.Unlock()
		ones, others = append(ones, took[0]...), append(others, took[1]...)
		return nil
	})
	return ones, others, err
}

// flood asks so often, each of four askers one question after the other.
func flood(addr string, question []byte, n int) error {
	return atOnce(4, func() error {
		conn, err := net.Dial("udp", addr)
		if err != nil {
			return err
		}
		defer conn.Close()
		packet := make([]byte, packetSize)
		for range n / 4 {
			if _, err := ask(conn, question, packet); err != nil {
				return err
			}
		}
		return nil
	})
}

// atOnce runs f so many times, and returns the errors.
func atOnce(times int, f func() error) error {
	errs := make([]error, times)
	var work sync.WaitGroup
	for n := range errs {
		work.Go(func() { errs[n] = f() })
	}
	work.Wait()
	return errors.Join(errs...)
}
