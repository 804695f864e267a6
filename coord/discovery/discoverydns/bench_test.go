//go:build unix

package discoverydns_test

import (
	"fmt"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// BenchmarkAnswer measures queries without a network.
func BenchmarkAnswer(b *testing.B) {
	for _, c := range []struct {
		name      string
		instances int
		question  string
		qtype     uint16
	}{
		{"A/3", 3, "api.services.strata.", dns.TypeA},
		{"A/10000", 10_000, "api.services.strata.", dns.TypeA},
		{"SRV/10000", 10_000, "_api._tcp.services.strata.", dns.TypeSRV},
		{"none", 3, "none.services.strata.", dns.TypeA},
	} {
		b.Run(c.name, func(b *testing.B) {
			s := serve(b, c.instances)
			q := question(c.question, c.qtype)
			q.SetEdns0(1232, false)
			w := new(client)
			s.ServeDNS(w, q)
			b.ReportAllocs()
			for b.Loop() {
				s.ServeDNS(w, q)
			}
		})
	}
}

func serve(b *testing.B, instances int) interface {
	ServeDNS(dns.ResponseWriter, *dns.Msg)
	Addr() net.Addr
} {
	x, services := openCatalog(b)
	x.put("api", "")
	for n := range instances {
		x.put(fmt.Sprintf("api/10.0.%d.%d:80", n>>8, n&255), "")
	}
	return listen(b, services)
}

// BenchmarkServer runs clients that send sequential queries over loopback, while one of 10,000
// instances changes ten times per second. The CPU time includes the clients. The "echo" case
// returns each packet unchanged, as a baseline for the machine.
func BenchmarkServer(b *testing.B) {
	b.Run("echo", func(b *testing.B) {
		conn, err := net.ListenPacket("udp", "127.0.0.1:0")
		if err != nil {
			b.Fatal(err)
		}
		var work sync.WaitGroup
		defer work.Wait()
		defer conn.Close()
		work.Go(func() {
			for packet := make([]byte, 1232); ; {
				n, from, err := conn.ReadFrom(packet)
				if err != nil {
					return
				}
				_, _ = conn.WriteTo(packet[:n], from) // the client reports a failure
			}
		})
		load(b, conn.LocalAddr())
	})
	b.Run("A", func(b *testing.B) {
		x, services := openCatalog(b)
		x.put("api", "")
		for n := range 10_000 {
			x.put(fmt.Sprintf("api/10.0.%d.%d:80", n>>8, n&255), "")
		}
		s := listen(b, services)
		done := make(chan struct{})
		var changes sync.WaitGroup
		defer changes.Wait()
		defer close(done)
		changes.Go(func() {
			tick := time.NewTicker(100 * time.Millisecond)
			defer tick.Stop()
			for n := 0; ; n++ {
				select {
				case <-tick.C:
					x.set("api/10.0.0.1:80", fmt.Sprint(n))
				case <-done:
					return
				}
			}
		})
		load(b, s.Addr())
	})
}

// load sends b.N queries, and reports the throughput and latency.
func load(b *testing.B, server net.Addr) {
	const clients = 4
	packet, err := question("api.services.strata.", dns.TypeA).Pack()
	if err != nil {
		b.Fatal(err)
	}
	times := make([][]time.Duration, clients)
	var work sync.WaitGroup
	b.ResetTimer()
	began, before := time.Now(), processCPUTime(b)
	for k := range clients {
		conn, err := net.Dial("udp", server.String())
		if err != nil {
			b.Fatal(err)
		}
		defer conn.Close()
		work.Go(func() {
			answer := make([]byte, 1232)
			for n := k; n < b.N; n += clients {
				sent := time.Now()
				if _, err := conn.Write(packet); err != nil {
					b.Error(err)
					return
				}
				if _, err := conn.Read(answer); err != nil {
					b.Error(err)
					return
				}
				times[k] = append(times[k], time.Since(sent))
			}
		})
	}
	work.Wait()
	took, used := time.Since(began), processCPUTime(b)-before
	b.StopTimer()
	all := slices.Concat(times...)
	slices.Sort(all)
	b.ReportMetric(float64(b.N)/took.Seconds(), "answers/s")
	b.ReportMetric(float64(b.N)/used.Seconds(), "answers/cpu-s")
	b.ReportMetric(float64(all[len(all)/2].Microseconds()), "p50-µs")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
}
